import asyncio
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import httpcore
import pytest
from conftest import eventually, freeze, held, until

from mingle_client import AsyncClient, LockHeld, Unreachable


async def hold(client, **options):
    async with client.lock("job", **options) as lease:
        return lease.fence


def test_more_tasks_than_the_agent_admits_take_one_place_and_keep_their_order(mingle_agent, calls):
    async def main():
        async with AsyncClient() as client:
            async with client.lock("job"):
                tasks = [asyncio.create_task(hold(client)) for _ in range(400)]
                await until(lambda: held(mingle_agent)[0]["waiters"])
                with pytest.raises(LockHeld, match='held by "test"'):
                    await hold(client, timeout=0.01)
                assert sum(call.method == "POST" for call in calls) == 3
                for task in tasks[:370]:
                    task.cancel()
            return await asyncio.gather(*tasks[370:])

    fences = asyncio.run(main())
    assert fences == sorted(set(fences))


def test_threads_take_one_place_and_outlast_a_restart(mingle_agent, mingle):
    def lead(timeout=None):
        with mingle.elect("job", ttl=4, timeout=timeout) as lease:
            return lease.fence

    with ThreadPoolExecutor(20) as pool:
        with mingle.elect("job", ttl=60):
            threads = [pool.submit(lead) for _ in range(20)]
            eventually(lambda: held(mingle_agent)[0]["waiters"])
            with pytest.raises(LockHeld):
                lead(0.01)
            assert len(held(mingle_agent)[0]["waiters"]) == 1
            mingle_agent.process.terminate()
            mingle_agent.process.communicate()
            mingle_agent.start()
        assert len({thread.result() for thread in threads}) == 20


def test_a_frozen_agent_fails_the_whole_line_with_one_request(mingle_agent, calls):
    async def main():
        async with AsyncClient(timeout=0.3) as client:
            return await asyncio.gather(*(hold(client) for _ in range(50)), return_exceptions=True)

    freeze(mingle_agent)
    assert {type(error) for error in asyncio.run(main())} == {Unreachable}
    assert len(calls) == 1


def test_the_cost_of_a_request_does_not_grow_with_the_open_connections(mingle, monkeypatch):
    scanned, is_closed = set(), httpcore.HTTPConnection.is_closed
    with ExitStack() as watches:
        for _ in range(5):
            watches.enter_context(mingle.watch_members())
        monkeypatch.setattr(httpcore.HTTPConnection, "is_closed", lambda it: scanned.add(it) or is_closed(it))
        for _ in range(3):
            mingle.kv.get("missing")
        assert len(scanned) == 1


FORKED = """
import mingle_client, os, threading
client = mingle_client.Client()
def hold():
    with client.lock("job", timeout=60):
        pass
threading.Thread(target=hold).start()
input()
if os.fork() == 0:
    print(flush=True)
    hold()
else:
    assert os.wait()[1] == 0
"""


def test_a_forked_child_does_not_wait_for_threads_that_it_lacks(mingle_agent, mingle):
    with mingle.lock("job"):
        parent = subprocess.Popen([sys.executable, "-c", FORKED], stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0)
        eventually(lambda: held(mingle_agent)[0]["waiters"])
        parent.stdin.write(b"\n")
        parent.stdout.readline()
    parent.communicate()
    assert parent.returncode == 0
