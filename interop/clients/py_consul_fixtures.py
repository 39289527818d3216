"""Gives each of py-consul's own tests a new agent, instead of a container with Consul."""

import os
from types import SimpleNamespace

import pytest
from stage import Stage


@pytest.fixture
def consul_instance():
    stage = Stage()
    stage.setUp()
    is_consul = os.environ["SYSTEM"] == "consul"
    stage.consul(1, "-enable-script-checks=true") if is_consul else stage.agent(1)
    # The tests take the version to decide which status an error has.
    yield SimpleNamespace(port=8500, version="1.7.3" if is_consul else "1.20.0")
    stage.doCleanups()


@pytest.fixture
def consul_port(consul_instance):
    return consul_instance.port, consul_instance.version
