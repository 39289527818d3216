import os
import pickle
import subprocess

import httpx
import pytest
from conftest import freeze

from mingle_client import Client, Refused, Unavailable, Unreachable, errors
from mingle_client._endpoint import Agents
from mingle_client.testing import Agent, program

READ, WRITE = "r" * 16, "#" + "w" * 16


def secret(path, text):
    path.write_bytes(text.encode())
    path.chmod(0o600)
    return path


def test_each_code_of_the_agent_has_a_class(mingle_agent):
    document = httpx.get(f"http://{mingle_agent.address}/v1/openapi.json", trust_env=False).json()
    assert set(document["components"]["schemas"]["Code"]["enum"]) == set(Refused._by_code)
    assert [type(Refused.of("", status, "of_a_later_version")) for status in (400, 503)] == [Refused, Unavailable]
    copy = pickle.loads(pickle.dumps(Refused.of("why", 423, "lock_held")))
    assert (type(copy), str(copy), copy.status) == (errors.LockHeld, "why", 423)


def test_an_agent_that_is_frozen_or_missing_is_named(mingle_agent, connect):
    client = connect(timeout=0.3)
    freeze(mingle_agent)
    with pytest.raises(Unreachable, match="sent nothing for"):
        client.members()
    mingle_agent.kill()
    for call in (client.members, lambda: next(client.listen()), client.lock("job").__enter__):
        with pytest.raises(Unreachable, match=f"no agent responds at http://{mingle_agent.address}"):
            call()
    mingle_agent.start()
    assert len(connect().members()) == 1


def test_tokens_on_a_unix_socket(tmp_path_factory, connect, monkeypatch):
    folder = tmp_path_factory.mktemp("s")
    tokens = secret(folder / "all", f"\ufeff# who may do what\r\nREAD: {READ}\r\nwrite {WRITE} # the shop\r\n")
    with Agent(folder, f"--http-token-file={tokens}", address=f"unix:{folder}/s") as agent:
        monkeypatch.setenv("MINGLE_HTTP", agent.address)
        monkeypatch.setenv("MINGLE_HTTP_TOKEN_FILE", str(tokens))
        connect().kv.put("a", b"1")
        client = connect(token_file=secret(folder / "own", "x" * 16))
        with pytest.raises(errors.Unauthorized):
            client.kv.get("a")
        secret(folder / "own", READ)
        assert client.kv.get("a") == b"1"
        for call in (lambda: client.kv.put("a", b"2"), lambda: next(client.listen())):
            with pytest.raises(errors.MissingScope, match="write"):
                call()


def test_the_agent_of_init_is_found_and_its_token_goes_only_to_its_socket(tmp_path_factory, connect, monkeypatch):
    home = tmp_path_factory.mktemp("h")
    for name in [name for name in os.environ if name.startswith(("MINGLE_HTTP", "XDG_"))]:
        monkeypatch.delenv(name)
    monkeypatch.setenv("HOME", str(home))
    subprocess.run([program(), "init", "--user", "--bind=127.0.0.1:0", "--http=127.0.0.1:0"], check=True)
    with (home / ".local/state/mingle/tokens").open("a") as tokens:
        tokens.write(f"write {WRITE} name=shop kv=default/shop/\n")
    with Agent(home, f"--config={home}/.config/mingle/mingle.toml") as agent:
        connect().kv.put("a", b"1")
        assert connect(f"unix:{home}/.local/state/mingle/http.sock").kv.get("a") == b"1"
        socket = f"unix:{home}/.local/state/mingle/http.sock"
        assert connect(f"{socket},{socket}").kv.get("a") == b"1"
        for address in (agent.address, [socket, agent.address], [socket, f"unix:{home}/other"]):
            with pytest.raises(errors.Unauthorized):
                connect(address).kv.get("a")
        own = secret(home / "own", f"write {WRITE} kv=default/shop/")
        with pytest.raises(errors.MissingScope, match="token shop"):
            connect(agent.address, token_file=own).kv.get("a")
    assert Agents(None, own, None, None).endpoints[0].socket is None
    (home / ".config/mingle/client.json").chmod(0o666)
    assert Agents(None, None, None, None).headers == {}


@pytest.mark.parametrize(("text", "mode"), [(READ, 0o644), ("", 0o600), (f"{READ}\n{WRITE}", 0o600), (f"all {READ}", 0o600)])
def test_a_wrong_token_file_is_refused_without_its_content(tmp_path, text, mode):
    secret(tmp_path / "token", text).chmod(mode)
    with pytest.raises(errors.Misconfigured) as error:
        Client(token_file=tmp_path / "token")
    assert READ not in str(error.value)


def test_tls_needs_the_certificate_of_the_agent(tmp_path, connect):
    for name in ("own", "other"):
        names = ["-subj", "/CN=a", "-addext", "subjectAltName=IP:127.0.0.1", "-addext", "basicConstraints=critical,CA:false"]
        request = ["openssl", "req", "-x509", "-newkey", "ed25519", "-nodes", "-keyout", f"{name}.key", "-out", name, *names]
        subprocess.run(request, cwd=tmp_path, check=True, capture_output=True)
    with Agent(tmp_path, f"--http-tls-cert={tmp_path}/own", f"--http-tls-key={tmp_path}/own.key") as agent:
        assert len(connect(f"https://{agent.address}", ca=tmp_path / "own").members()) == 1
        with pytest.raises(Unreachable, match="TLS with the agent"):
            connect(f"https://{agent.address}", ca=tmp_path / "other").members()
        with pytest.raises(errors.Misconfigured, match="MINGLE_HTTP_CA"):
            connect(f"https://{agent.address}")


@pytest.mark.parametrize(
    ("address", "url"),
    [
        ("localhost", "http://127.0.0.1:7374"),
        (" http://127.0.0.2:80/ ", "http://127.0.0.2:80"),
        (":8000", "http://127.0.0.1:8000"),
        ("[::1]:80", "http://[::1]:80"),
        ("10.0.0.1", None),
        ("7374", None),
        ("example.com:80", None),
        ("127.0.0.1:port", None),
        ("unix:", None),
    ],
)
def test_addresses_mean_the_same_as_for_the_command(address, url):
    if url:
        assert Agents(address, None, None, None).endpoints[0].url == url
    else:
        with pytest.raises(errors.Misconfigured):
            Agents(address, None, None, None)
