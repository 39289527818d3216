"""The fixtures that pytest finds once this package is installed."""

from collections.abc import Iterator

import pytest

from . import Client
from .testing import Agent


@pytest.fixture
def mingle_agent(tmp_path_factory: pytest.TempPathFactory, monkeypatch: pytest.MonkeyPatch) -> Iterator[Agent]:
    """A new agent, which is the only voter of its council. `Client()` and the command `mingle` reach it."""
    with Agent(tmp_path_factory.mktemp("mingle")) as agent:
        agent.run("council", "init", agent.name)
        monkeypatch.setenv("MINGLE_HTTP", agent.address)
        monkeypatch.delenv("MINGLE_HTTP_TOKEN_FILE", raising=False)
        yield agent


@pytest.fixture
def mingle(mingle_agent: Agent) -> Iterator[Client]:
    """A client of `mingle_agent`."""
    with Client(mingle_agent.address) as client:
        yield client
