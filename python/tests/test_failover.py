"""A client with several addresses, or with a hostname."""

import socket
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, suppress

import pytest
from conftest import eventually, freeze, held

from mingle_client import Client, Gap, Ready, Unavailable, Unreachable, _failover, errors
from mingle_client._clock import now
from mingle_client._endpoint import Agents
from mingle_client._http import Call
from mingle_client.testing import Agent


@pytest.fixture
def local(mingle_agent, tmp_path):
    """The agent that fails. It is no voter, so the council of `mingle_agent` keeps quorum."""
    with Agent(tmp_path / "local", "--join", mingle_agent.gossip, name="local") as agent:
        with Client(agent.address) as client:
            eventually(lambda: knows_the_council(client))
        yield agent


def knows_the_council(client):
    with suppress(Unavailable):
        return client.leader("any") is None


@pytest.fixture
def client(local, mingle_agent, connect):
    return connect([local.address, mingle_agent.address])


@pytest.fixture
def attempts(monkeypatch):
    """The method and the address of each request that a client has begun."""
    attempts, request = [], Call.request

    def record(call, endpoint, *words):
        attempts.append((call.method, endpoint.shown.removeprefix("http://")))
        return request(call, endpoint, *words)

    monkeypatch.setattr(Call, "request", record)
    return attempts


@pytest.fixture
def closed():
    """An address that refuses connections. The socket keeps other tests from taking its port."""
    with socket.socket() as reserved:
        reserved.bind(("127.0.0.1", 0))
        yield f"127.0.0.1:{reserved.getsockname()[1]}"


@contextmanager
def black_hole(address="127.0.0.1:0"):
    """Yields an address where connections hang, because the kernel drops them while the backlog is full."""
    host, port = address.split(":")
    with socket.create_server((host, int(port)), backlog=0) as server, socket.create_connection(server.getsockname()):
        yield f"{host}:{server.getsockname()[1]}"


@contextmanager
def outage(agent, kind):
    if kind == "frozen":
        freeze(agent)
    elif kind == "stopped":
        agent.process.terminate()
    else:
        agent.kill()
    with ExitStack() as stack:
        if kind == "dropping":
            stack.enter_context(black_hole(agent.address))
        yield


@pytest.mark.parametrize(
    ("address", "shown"),
    [
        (" :2 , ,localhost:1,http://127.0.0.1:2,", ["http://127.0.0.1:2", "http://127.0.0.1:1"]),
        (["unix:/a,http://b", " ", ":1"], ["unix:/a,http://b", "http://127.0.0.1:1"]),
        ("unix:/a,b, c", ["unix:/a,b, c"]),
        ("unix:/a,b , http://[::1]:1, unix:/c,d,unix:/e", ["unix:/a,b", "http://[::1]:1", "unix:/c,d", "unix:/e"]),
        ("http://Mingle-Node.mingle.svc.,web_1:80", ["http://mingle-node.mingle.svc.:7374", "http://web_1:80"]),
        ([f":{port}" for port in [*range(1, 17), 1]], [f"http://127.0.0.1:{port}" for port in range(1, 17)]),
    ],
)
def test_a_list_of_addresses_is_split(address, shown):
    assert [endpoint.shown for endpoint in Agents(address, None, None, True).endpoints] == shown


@pytest.mark.parametrize(
    ("address", "insecure", "words"),
    [
        ([f":{port}" for port in range(1, 18)], True, "at most 16"),
        ("localhost,http://mingle.test", False, "mingle.test may be another machine"),
        ("localhost,7374", True, "'7374' is not the address"),
        ("10.0.0.256", True, "is not the address"),
        ("http://a..b", True, "is not the address"),
    ],
)
def test_a_wrong_address_is_rejected(address, insecure, words):
    with pytest.raises(errors.Misconfigured, match=words):
        Client(address, insecure=insecure)


def test_a_hostname_is_resolved_for_each_connection(tmp_path, connect, monkeypatch):
    known, resolve = {}, socket.getaddrinfo

    def from_table(host, port, *_, **__):
        # With this flag, an unknown name fails without a query to a DNS server.
        name = host.decode() if isinstance(host, bytes) else host
        return resolve(known.get(name, name), port, type=socket.SOCK_STREAM, flags=socket.AI_NUMERICHOST)

    monkeypatch.setattr(socket, "getaddrinfo", from_table)
    with Agent(tmp_path, "--http-allowed-host=mingle.test") as agent:
        monkeypatch.setenv("MINGLE_HTTP", agent.address.replace("127.0.0.1", "http://mingle.test"))
        monkeypatch.setenv("MINGLE_HTTP_INSECURE", "true")
        client = connect()
        with pytest.raises(Unreachable, match=r"hostname of http://mingle\.test:\d+ can't be resolved"):
            client.members()
        connect(f"unknown.test,{agent.address}").kv.put("a", b"1")
        known["mingle.test"] = "127.0.0.1"
        assert client.kv.get("a") == b"1"


def test_only_requests_that_any_agent_can_serve_move(mingle_agent, connect, closed):
    def fresh():
        return connect([closed, mingle_agent.address])

    fresh().kv.put("a", b"1")
    assert fresh().kv.get("a") == b"1"
    assert fresh().kv.delete_prefix("a") == 1
    assert fresh().event("deploy").reached == [member.name for member in fresh().members()]
    assert [answer.outcome for answer in fresh().query("load")] == ["unheard"]
    assert fresh().services.names() == []
    assert fresh().once_per("job", 60, lambda _: None)
    with fresh().elect("job"), fresh().services.watch("web") as lists:
        assert next(lists) == []
    client = fresh()
    for call in (
        lambda: client.services.add("web", 80),
        lambda: client.services.report("web"),
        client.kv.sync_status,
        client.listen().__enter__,
        client.watch_members().__enter__,
    ):
        with pytest.raises(Unreachable, match=f"{closed}.*does not move to the other addresses"):
            call()


def test_an_address_that_drops_packets_comes_last_for_a_while(mingle_agent, connect, closed, attempts, monkeypatch):
    with black_hole() as hole:
        with pytest.raises(Unreachable, match=f"{hole} within 1 s.*{closed}"):
            connect([hole, closed]).members()
        attempts.clear()
        client = connect([hole, mingle_agent.address])
        client.kv.put("a", b"1")
        client.kv.get("a")
        monkeypatch.setattr(_failover, "now", lambda: now() + 30)
        client.kv.get("a")
    assert [address for _, address in attempts] == [hole, mingle_agent.address, mingle_agent.address, hole, mingle_agent.address]


def test_only_a_repeatable_request_leaves_an_agent_that_may_have_received_it(local, mingle_agent, connect, attempts):
    def fresh():
        return connect([local.address, mingle_agent.address], timeout=2)

    freeze(local)
    writer = fresh()
    for call in (lambda: writer.kv.put("a", b"1"), lambda: fresh().query("load"), fresh().lock("job").__enter__):
        with pytest.raises(Unreachable, match="may still carry out"):
            call()
    assert {address for _, address in attempts} == {local.address}
    assert fresh().kv.get("a") is None
    writer.kv.put("a", b"2")


def test_a_status_moves_only_a_repeatable_request_and_the_error_names_each_address(mingle_agent, connect, tmp_path):
    with Agent(tmp_path, name="alone") as alone:
        addresses = [alone.address, mingle_agent.address]
        assert connect(addresses).leader("job") is None
        with pytest.raises(errors.NoCouncil):
            connect(addresses).lock("job").__enter__()
        mingle_agent.kill()
        with pytest.raises(errors.NoCouncil, match=".*".join(addresses)):
            connect(addresses).leader("job")
    with pytest.raises(Unreachable, match=".*".join(addresses)):
        connect(addresses).kv.put("a", b"1")


def test_reads_stay_with_an_agent_that_has_rejected_a_request(local, client, attempts):
    assert client.kv.get("missing") is None
    with pytest.raises(errors.Unconfirmed):
        client.kv.put("a", b"1", held_by=3)
    assert client.kv.get("a") == b"1"
    assert {address for _, address in attempts} == {local.address}


@pytest.mark.parametrize("kind", ["killed", "stopped", "dropping", "frozen"])
def test_a_lease_outlasts_its_agent(local, mingle_agent, attempts, kind):
    # Both clients renew with the same code.
    with Client([local.address, mingle_agent.address]) as client, client.lock("job") as lease:
        # The first renewal leaves a connection open.
        eventually(lambda: attempts.count(("PUT", local.address)) >= 2)
        with outage(local, kind):
            assert not lease.wait(11)
            assert held(mingle_agent)[0]["holder"]["fence"] == lease.fence
    assert held(mingle_agent) == []


def test_a_release_passes_a_frozen_agent(local, mingle_agent, client):
    with client.lock("job", ttl=3600):
        freeze(local)
    assert held(mingle_agent) == []


def hold(client, **options):
    with client.lock("job", **options) as lease:
        return lease.fence


@pytest.mark.parametrize("kind", ["killed", "stopped", "frozen"])
def test_a_waiter_rejoins_the_queue_through_another_agent(local, mingle_agent, mingle, connect, attempts, kind):
    client = connect([local.address, mingle_agent.address], timeout=3)
    with ThreadPoolExecutor() as pool, ExitStack() as later:
        with mingle.lock("job") as first:
            waiter = pool.submit(hold, client, ttl=4)
            eventually(lambda: held(mingle_agent)[0]["waiters"])
            attempts.clear()
            later.enter_context(outage(local, kind))
            eventually(lambda: waiter.done() or attempts.count(("POST", mingle_agent.address)) >= 2)
        assert waiter.result() > first.fence


def test_a_waiter_keeps_a_lock_whose_agent_freezes_after_the_grant(local, mingle_agent, mingle, monkeypatch):
    request = Call.request

    def freeze_first(call, endpoint, *words):
        if call.method == "PUT" and endpoint.url.endswith(local.address):
            freeze(local)
        return request(call, endpoint, *words)

    monkeypatch.setattr(Call, "request", freeze_first)
    with Client([local.address, mingle_agent.address]) as client, ThreadPoolExecutor() as pool:
        with mingle.lock("job") as first:
            waiter = pool.submit(hold, client)
            eventually(lambda: held(mingle_agent)[0]["waiters"])
        assert waiter.result() > first.fence


@pytest.mark.parametrize("kind", ["killed", "stopped", "frozen"])
def test_a_watch_reports_a_gap_and_continues_through_another_agent(local, mingle_agent, mingle, connect, kind):
    client = connect([local.address, mingle_agent.address], timeout=2)
    client.kv.put("a", b"1", held_by=2)
    with client.kv.watch() as changes:
        assert (next(changes).entry.key, next(changes)) == ("a", Ready())
        with outage(local, kind):
            assert (next(changes), next(changes).entry.key, next(changes)) == (Gap(), "a", Ready())
            mingle.kv.put("b", b"2")
            assert next(changes).entry.key == "b"
