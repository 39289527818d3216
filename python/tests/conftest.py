import asyncio
import inspect
import json
import os
import signal
import time

import pytest

from mingle_client import AsyncClient, Client
from mingle_client._http import Call


def eventually(condition):
    end = time.monotonic() + 60
    while not (result := condition()):
        assert time.monotonic() < end, "not within a minute"
        time.sleep(0.02)
    return result


def freeze(agent):
    """Waits for the effect, because threads can answer a request for a moment after the signal."""
    agent.process.send_signal(signal.SIGSTOP)
    os.waitid(os.P_PID, agent.process.pid, os.WSTOPPED | os.WNOWAIT)


def held(agent):
    return json.loads(agent.run("council", "status", "--json"))["held"]


def outcomes(agent):
    return [run["outcome"] for run in json.loads(agent.run("council", "status", "--json"))["runs"]]


async def until(condition):
    await asyncio.to_thread(eventually, condition)


@pytest.fixture
def calls(monkeypatch):
    """The requests that all clients have begun."""
    calls, request = [], Call.request
    monkeypatch.setattr(Call, "request", lambda call, *words: calls.append(call) or request(call, *words))
    return calls


class Blocking:
    """Gives an object of the asyncio client the interface of the blocking one, so that each test runs with both."""

    def __init__(self, inner, loop):
        self.inner, self.loop = inner, loop

    def adapt(self, value):
        if inspect.isawaitable(value):
            value = self.loop.run_until_complete(value)
        if inspect.ismethod(value):
            return lambda *words, **named: self.adapt(value(*words, **named))
        return Blocking(value, self.loop) if type(value).__name__.startswith("Async") else value

    def __getattr__(self, name):
        return self.adapt(getattr(self.inner, "aclose" if name == "close" else name))

    def __enter__(self):
        return self.adapt(self.inner.__aenter__())

    def __exit__(self, *error):
        return self.adapt(self.inner.__aexit__(*error))

    def __iter__(self):
        return self

    def __next__(self):
        return self.adapt(self.inner.__anext__())


@pytest.fixture(params=["blocking", "asyncio"])
def connect(request):
    loop, clients = asyncio.new_event_loop(), []

    def connect(*words, **named):
        is_blocking = request.param == "blocking"
        clients.append(Client(*words, **named) if is_blocking else Blocking(AsyncClient(*words, **named), loop))
        return clients[-1]

    yield connect
    for client in clients:
        client.close()
    loop.run_until_complete(loop.shutdown_asyncgens())
    loop.close()


@pytest.fixture
def client(mingle_agent, connect):
    return connect()
