"""Finds the agents and their token, as the command `mingle` does."""

import ipaddress
import json
import math
import os
import re
import ssl
import stat
import sys
from collections.abc import Sequence
from pathlib import Path
from urllib.parse import urlsplit

from .errors import Misconfigured

FilePath = str | os.PathLike[str]
_PORT = 7374
_MOST_ADDRESSES = 16
_HOSTNAME = re.compile(r"([a-z0-9_-]{1,63}\.)*(?!\d+\.?$)[a-z0-9_-]{1,63}\.?")
"""The last label is not a number, so that a port or a mistyped IP address does not pass as a name."""
_SCOPES = ("metrics", "read", "write", "admin")


class Endpoint:
    """The place of one agent."""

    def __init__(self, address: str, ca: FilePath | None, insecure: bool) -> None:
        self.socket = address.removeprefix("unix:") if address.startswith("unix:") else None
        self.url = "http://127.0.0.1" if self.socket else _url(address, insecure)
        self.shown = address if self.socket else self.url
        self.trust = _trust(ca or os.environ.get("MINGLE_HTTP_CA")) if self.url.startswith("https:") else None
        self.failed_at = -math.inf
        """The time of the last failure. Requests and renewals share it, so that only one of them waits for a lost agent."""


class Agents:
    """The endpoints of a client in the order of preference, and the token for all of them."""

    def __init__(
        self, address: str | Sequence[str] | None, token_file: FilePath | None, ca: FilePath | None, insecure: bool | None
    ) -> None:
        addresses = _addresses(address or os.environ.get("MINGLE_HTTP") or "")
        token_file = token_file or os.environ.get("MINGLE_HTTP_TOKEN_FILE")
        is_open = not token_file and all(it.startswith("unix:") for it in addresses)
        # Any local user could listen on a port while the agent is down, so a found token goes only to its socket.
        if is_open and len(addresses) <= 1 and (found := _from_init()) and addresses in ([], [found[0]]):
            addresses, token_file = [found[0]], found[1]
        if insecure is None:
            insecure = os.environ.get("MINGLE_HTTP_INSECURE", "").strip().lower() == "true"
        endpoints = [Endpoint(it, ca, insecure) for it in addresses or [f"127.0.0.1:{_PORT}"]]
        self.endpoints = list({it.shown: it for it in endpoints}.values())
        if len(self.endpoints) > _MOST_ADDRESSES:
            raise Misconfigured(f"{len(self.endpoints)} addresses of agents are too many; give at most {_MOST_ADDRESSES}")
        # A daemon changes its working directory before the file is read again.
        self._token_file = Path(token_file).absolute() if token_file else None
        self.headers: dict[str, str] = {}
        self.read_token()

    def read_token(self) -> dict[str, str]:
        """Reads the token file again, and returns the headers for its token."""
        self.headers = headers = {"Authorization": f"Bearer {_token(self._token_file)}"} if self._token_file else {}
        return headers


def _addresses(given: str | Sequence[str]) -> list[str]:
    """Returns the addresses of a list, without empty and repeated ones."""
    items = _split(given) if isinstance(given, str) else given
    return list(dict.fromkeys(item.strip() for item in items if item.strip()))


def _split(text: str) -> list[str]:
    items: list[str] = []
    for piece in text.split(","):
        # The path of a socket may contain commas, so only a scheme ends it.
        if items and items[-1].lstrip().startswith("unix:") and not piece.lstrip().startswith(("http://", "https://", "unix:")):
            items[-1] += f",{piece}"
        else:
            items.append(piece)
    return items


def _from_init() -> tuple[str, Path] | None:
    """Returns the socket and the token file that `mingle init` has recorded, if this user may read the token."""
    if sys.platform == "win32":
        return None
    base = os.environ.get("XDG_CONFIG_HOME", "")
    for folder in (base if os.path.isabs(base) else os.path.expanduser("~/.config"), "/etc"):
        file = Path(folder, "mingle/client.json")
        try:
            with file.open("rb") as opened:
                found, text = os.fstat(opened.fileno()), opened.read()
        except OSError:
            continue
        # Under `sudo -E`, another user's file could send root's token to that user's socket.
        if found.st_uid not in (0, os.geteuid()) or found.st_mode & 0o022:
            continue
        try:
            contact = json.loads(text)
            address, token_file = "unix:" + contact["socket"], Path(contact["token_file"])
        except (ValueError, KeyError, TypeError):
            raise Misconfigured(f'{file} is corrupt; "mingle members" shows how to write it') from None
        return (address, token_file) if os.access(token_file, os.R_OK) else None
    return None


def _url(address: str, insecure: bool) -> str:
    remedy = f"write an IP and a port, such as 127.0.0.1:{_PORT}, or https://HOST:PORT or unix:PATH"
    try:
        parts = urlsplit(address if "://" in address else f"http://{address}")
        host, port = parts.hostname or "0.0.0.0", parts.port or _PORT
        if parts.scheme not in ("http", "https") or parts.path not in ("", "/") or host.isdigit():
            raise ValueError
        host = "127.0.0.1" if (parts.scheme, host) == ("http", "localhost") else host
        ip = None if parts.scheme == "https" or _HOSTNAME.fullmatch(host) else ipaddress.ip_address(host)
    except ValueError:
        raise Misconfigured(f"{address.rpartition('@')[2]!r} is not the address of an agent; {remedy}") from None
    if ip and not (ip.is_loopback or ip.is_unspecified or insecure):
        raise Misconfigured(
            f"{ip} is another machine, and plain HTTP is not encrypted; use https://, or insecure=True in a trusted network"
        )
    if parts.scheme == "http" and not (ip or insecure):
        raise Misconfigured(
            f"{host} may be another machine, and plain HTTP is not encrypted; use https://, or insecure=True in a trusted network"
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
    tokens = [
        (words[0].rstrip(":=").lower(), words[1], all(word.lower().startswith("name=") for word in words[2:]))
        for words in lines
        if len(words) >= 2 and all("=" in word for word in words[2:])
    ]
    is_valid = all(scope in _SCOPES and token.isascii() and token.isprintable() for scope, token, _ in tokens)
    if not (tokens and is_valid and len(tokens) == len(lines)):
        raise Misconfigured(f'the token file {file} must be UTF-8 with one token, or with lines such as "read TOKEN"')
    # Within a scope, a token without prefixes has more rights.
    return max(tokens, key=lambda it: (_SCOPES.index(it[0]), it[2]))[1]
