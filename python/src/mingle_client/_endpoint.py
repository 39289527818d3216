"""Finds the agent and its token, as the command `mingle` does."""

import ipaddress
import os
import ssl
import stat
from pathlib import Path
from urllib.parse import urlsplit

from .errors import Misconfigured

FilePath = str | os.PathLike[str]
_PORT = 7374
_SCOPES = ("read", "write", "admin")


class Endpoint:
    """The place of an agent, and the secrets for it."""

    def __init__(self, address: str | None, token_file: FilePath | None, ca: FilePath | None, insecure: bool | None) -> None:
        address = (address or os.environ.get("MINGLE_HTTP") or f"127.0.0.1:{_PORT}").strip()
        if insecure is None:
            insecure = os.environ.get("MINGLE_HTTP_INSECURE", "").strip().lower() == "true"
        self.socket = address.removeprefix("unix:") if address.startswith("unix:") else None
        self.url = "http://127.0.0.1" if self.socket else _url(address, insecure)
        self.shown = address if self.socket else self.url
        self.trust = _trust(ca or os.environ.get("MINGLE_HTTP_CA")) if self.url.startswith("https:") else None
        token_file = token_file or os.environ.get("MINGLE_HTTP_TOKEN_FILE")
        # A daemon changes its working directory before the file is read again.
        self._token_file = Path(token_file).absolute() if token_file else None
        self.headers: dict[str, str] = {}
        self.read_token()

    def read_token(self) -> dict[str, str]:
        """Reads the token file again, and returns the headers for its token."""
        self.headers = headers = {"Authorization": f"Bearer {_token(self._token_file)}"} if self._token_file else {}
        return headers


def _url(address: str, insecure: bool) -> str:
    remedy = f"write an IP and a port, such as 127.0.0.1:{_PORT}, or https://HOST:PORT or unix:PATH"
    try:
        parts = urlsplit(address if "://" in address else f"http://{address}")
        host, port = parts.hostname or "0.0.0.0", parts.port or _PORT
        if parts.scheme not in ("http", "https") or parts.path not in ("", "/") or host.isdigit():
            raise ValueError
        ip = None if parts.scheme == "https" else ipaddress.ip_address("127.0.0.1" if host == "localhost" else host)
    except ValueError:
        raise Misconfigured(f"{address.rpartition('@')[2]!r} is not the address of an agent; {remedy}") from None
    if ip and not (ip.is_loopback or ip.is_unspecified or insecure):
        raise Misconfigured(
            f"{ip} is another machine, and plain HTTP is not encrypted; use https://, or insecure=True in a trusted network"
        )
    if ip:
        host = "127.0.0.1" if ip.is_unspecified else str(ip)
    return f"{parts.scheme}://{f'[{host}]' if ':' in host else host}:{port}"


def _trust(ca: FilePath | None) -> ssl.SSLContext:
    if not ca:
        raise Misconfigured("no certificate is trusted for the agent; give ca= or MINGLE_HTTP_CA")
    try:
        context = ssl.create_default_context(cafile=ca)
    except OSError as error:
        raise Misconfigured(f"the certificates in {ca} can't be read: {error}; give a PEM file") from error
    # Python 3.13 would refuse the certificates without key identifiers that the command accepts.
    context.verify_flags &= ~ssl.VERIFY_X509_STRICT
    return context


def _token(file: Path) -> str:
    """Returns the first token with the most rights. No error has a word of the file."""
    try:
        mode, text = file.stat().st_mode, file.read_bytes().decode("utf-8-sig", "replace")
    except OSError as error:
        raise Misconfigured(
            f"the token file can't be read: {error.strerror}; check token_file= or MINGLE_HTTP_TOKEN_FILE"
        ) from None
    if stat.S_ISREG(mode) and mode & stat.S_IROTH:
        raise Misconfigured(f'the token file {file} can be read by everybody; change that with "chmod o= FILE"')
    # A token may begin with #, so a comment has a space after it.
    lines = [words[: words.index("#")] if "#" in words else words for words in map(str.split, text.splitlines())]
    lines = [words for words in lines if words]
    if len(lines) == len(lines[0] if lines else "") == 1:
        lines[0].insert(0, "admin")
    tokens = [(words[0].rstrip(":=").lower(), words[-1]) for words in lines if len(words) == 2]
    is_valid = all(scope in _SCOPES and token.isascii() and token.isprintable() for scope, token in tokens)
    if not (tokens and is_valid and len(tokens) == len(lines)):
        raise Misconfigured(f'the token file {file} must be UTF-8 with one token, or with lines such as "read TOKEN"')
    return max(tokens, key=lambda it: _SCOPES.index(it[0]))[1]
