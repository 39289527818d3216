import asyncio
import signal
import subprocess
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

import pytest
from conftest import eventually, freeze, held

from mingle_client import AsyncClient, Client, Gap, Holder, LeaseLost, LockHeld, Unavailable
from mingle_client.testing import Agent


def hold(client, **options):
    with client.lock("job", **options) as lease:
        return lease.fence


def test_a_lease_renews_itself_and_others_wait_in_line(mingle_agent, mingle, client):
    with ThreadPoolExecutor() as pool:
        with mingle.lock("job", ttl=4) as first:
            for timeout in (0, 0.5):
                with pytest.raises(LockHeld, match="held by"):
                    hold(client, timeout=timeout)
            eventually(lambda: not held(mingle_agent)[0]["waiters"])
            waiter = pool.submit(hold, client)
            assert not first.wait(4.5)
            assert not waiter.done()
        assert waiter.result() > first.fence
    assert (first.lost, held(mingle_agent)) == (True, [])


def test_a_holder_and_a_waiter_outlast_a_restart_of_their_agent(mingle_agent, mingle, client):
    with ThreadPoolExecutor() as pool:
        with mingle.lock("job", ttl=20) as first:
            waiter = pool.submit(hold, client, ttl=4)
            eventually(lambda: held(mingle_agent)[0]["waiters"])
            mingle_agent.kill()
            mingle_agent.start()
        assert waiter.result() > first.fence


def test_a_lease_ends_in_time_while_its_agent_is_frozen(mingle_agent, client):
    lease = client.lock("job", ttl=1).__enter__()
    freeze(mingle_agent)
    assert lease.wait(1)
    mingle_agent.process.send_signal(signal.SIGCONT)
    with pytest.raises(LeaseLost):
        lease.__exit__(None, None, None)


def test_a_holder_and_its_waiters_outlast_a_short_loss_of_the_majority(mingle_agent, tmp_path, calls):
    with Agent(tmp_path, "--join", mingle_agent.gossip, name="b") as other, Client(other.address) as client:
        eventually(lambda: knows_the_council(client))
        with ThreadPoolExecutor() as pool, client.lock("job", ttl=15) as lease:
            waiters = [pool.submit(hold, client, ttl=60) for _ in range(2)]
            eventually(lambda: held(mingle_agent)[0]["waiters"])
            freeze(mingle_agent)
            # At the usual interval, the lease would end before the fourth renewal.
            eventually(lambda: lease.lost or sum(call.method == "PUT" for call in calls) >= 4)
            mingle_agent.process.send_signal(signal.SIGCONT)
        assert min(waiter.result() for waiter in waiters) > lease.fence


def knows_the_council(client):
    with suppress(Unavailable):
        return client.leader("any") is None


def test_an_operator_can_end_a_lease(mingle_agent, client):
    lease = client.lock("job", ttl=5).__enter__()
    mingle_agent.run("council", "release", "job")
    assert lease.wait(30)
    with pytest.raises(LeaseLost, match="released"):
        lease.__exit__(None, None, None)


PAUSED = """
import mingle_client, os, signal
with mingle_client.Client().lock("job", ttl=1) as lease:
    print(lease.fence, flush=True)
    os.kill(os.getpid(), signal.SIGSTOP)
    print(lease.lost, flush=True)
"""


def test_a_paused_holder_knows_at_once_that_it_has_lost(mingle):
    with subprocess.Popen([sys.executable, "-c", PAUSED], stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True) as paused:
        fence = int(paused.stdout.readline())
        with mingle.lock("job") as lease:
            paused.send_signal(signal.SIGCONT)
            output, errors = paused.communicate()
            assert (output, lease.fence > fence, "LeaseLost" in errors) == ("True\n", True, True)


FORKED = """
import mingle_client, os, sys
client = mingle_client.Client()
with client.lock("job", ttl=4) as lease:
    child = os.fork()
    for number in range(200):
        client.kv.put(f"{child}", f"{child} {number}")
        assert client.kv.get(f"{child}") == f"{child} {number}".encode()
    if child == 0:
        sys.exit(lease.wait(4.5))
    assert os.wait()[1] == 0
    assert not lease.wait(1)
"""


def test_a_forked_child_shares_the_lease_but_neither_connections_nor_its_end(mingle_agent):
    subprocess.run([sys.executable, "-c", FORKED], check=True)
    assert held(mingle_agent) == []


ABANDONED = """
import httpx, mingle_client, os, sys
def pieces(response, pieces=httpx.Response.iter_raw):
    if response.is_success and os.fork() == 0:
        os._exit(len(sys.stdin.read()))
    return pieces(response)
httpx.Response.iter_raw = pieces
mingle_client.Client().lock("job", timeout=1).__enter__()
"""


def test_a_forked_child_does_not_keep_the_place_of_a_waiter_that_gave_up(mingle_agent, mingle):
    with mingle.lock("job"), subprocess.Popen([sys.executable, "-c", ABANDONED], stdin=subprocess.PIPE) as parent:
        assert parent.wait() == 1
        eventually(lambda: not held(mingle_agent)[0]["waiters"])


def test_an_election_has_a_leader_that_others_see(client):
    with client.watch_leader("scheduler") as leaders:
        assert next(leaders) is None
        with client.elect("scheduler", value="10.0.0.1:80") as lease:
            assert next(leaders) == client.leader("scheduler") == Holder("test", "10.0.0.1:80", lease.fence)
        assert next(leaders) is None


def test_a_watch_forgets_the_leader_as_soon_as_it_loses_its_agent(mingle_agent, client):
    with client.watch_leader("scheduler") as leaders:
        assert next(leaders) is None
        mingle_agent.kill()
        assert next(leaders) == Gap()
        mingle_agent.start()
        assert next(it for it in leaders if it != Gap()) is None


def test_a_busy_event_loop_keeps_its_lease_and_a_cancellation_releases_it(mingle_agent):
    async def work(client):
        async with client.lock("job", ttl=4) as lease:
            time.sleep(4.5)  # noqa: ASYNC251
            lease.check()
            asyncio.current_task().cancel()
            await lease.wait()

    async def main():
        async with AsyncClient() as client:
            with pytest.raises(asyncio.CancelledError):
                await asyncio.create_task(work(client))

    asyncio.run(main())
    assert held(mingle_agent) == []
