"""Replaces the token of a running client, with the steps in docs/operating/tokens.md."""

import asyncio
import subprocess
import sys
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest
from conftest import eventually

from mingle_client import AsyncClient, Client, Gap
from mingle_client._http import Call
from mingle_client.testing import Agent

ADMIN = "a" * 16


class Rotation:
    def __init__(self, folder):
        self.accepted, self.own, self.number = folder / "accepted", folder / "own", 0
        self.accepted.touch(0o600)
        self.own.touch(0o600)
        self.accept(0)
        self.own.write_text(f"{0:016}")
        self.agent = Agent(folder, f"--http-token-file={self.accepted}")

    def accept(self, *numbers):
        self.accepted.write_text(f"admin {ADMIN}\n" + "".join(f"write {number:016}\n" for number in numbers))

    def run(self, *words):
        return self.agent.run(*words, f"--http-token-file={self.accepted}")

    def rotate(self):
        self.number += 1
        self.accept(self.number - 1, self.number)
        self.run("reload")
        self.own.write_text(f"{self.number:016}")
        self.accept(self.number)
        self.run("reload")


@pytest.fixture
def tokens(tmp_path, monkeypatch):
    tokens = Rotation(tmp_path)
    with tokens.agent:
        monkeypatch.setenv("MINGLE_HTTP", tokens.agent.address)
        monkeypatch.setenv("MINGLE_HTTP_TOKEN_FILE", str(tokens.own))
        yield tokens


def test_all_tasks_repeat_their_requests(tokens):
    async def main():
        async with AsyncClient() as client:
            tokens.rotate()
            return await asyncio.gather(*[client.members() for _ in range(8)], return_exceptions=True)

    assert [type(result) for result in asyncio.run(main())] == [list] * 8


def test_all_threads_repeat_their_requests(tokens, monkeypatch):
    together, request = threading.Barrier(8, timeout=60), Call.request

    def in_step(call, *words):
        made = request(call, *words)
        if made.headers["Authorization"] == f"Bearer {0:016}":
            together.wait()
        return made

    monkeypatch.setattr(Call, "request", in_step)
    with Client() as client, ThreadPoolExecutor(8) as threads:
        tokens.rotate()
        assert list(threads.map(lambda _: len(client.members()), range(8))) == [1] * 8


def test_the_largest_value_is_sent_again(tokens, connect):
    client = connect()
    for _ in range(10):
        tokens.rotate()
        client.kv.put("a", bytes(1 << 20))


def test_a_lease_and_a_watch_continue(tokens, connect, calls):
    tokens.run("council", "init", tokens.agent.name)
    client = connect()
    with client.lock("job", ttl=5) as lease, client.watch_members() as changes:
        tokens.rotate()
        calls.clear()
        # Renewals take a fifth of the TTL each, so the lease would have ended without them.
        eventually(lambda: len(calls) > 6 or lease.lost)
        assert not lease.lost
        assert any(isinstance(change, Gap) for change in changes)


DAEMON = """
import mingle_client, os, sys
client = mingle_client.Client(token_file="own")
client.members()
if os.fork():
    sys.exit(os.wait()[1] != 0)
os.chdir("/")
print(flush=True)
sys.stdin.read()
client.members()
"""


def test_a_forked_child_finds_the_file_from_another_directory(tokens):
    command = [sys.executable, "-c", DAEMON]
    with subprocess.Popen(command, cwd=tokens.own.parent, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as daemon:
        daemon.stdout.readline()
        tokens.rotate()
    assert daemon.returncode == 0
