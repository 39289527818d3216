"""Gives each of py-consul's own tests a new agent, instead of a container with Consul."""

from types import SimpleNamespace

import pytest
from stage import Stage


@pytest.fixture
def consul_instance():
    stage = Stage()
    stage.setUp()
    stage.agent(1)
    # With this version, the tests expect 404 for an unknown service.
    yield SimpleNamespace(port=8500, version="1.20.0")
    stage.doCleanups()


@pytest.fixture
def consul_port(consul_instance):
    return consul_instance.port, consul_instance.version
