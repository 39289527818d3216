import asyncio
import signal

import anyio
import pytest
from conftest import eventually, freeze, held, outcomes, until

from mingle_client import AsyncClient
from mingle_client._http import Call

TTL = 3600


@pytest.fixture(params=["asyncio", "anyio"])
def run(request, mingle_agent):
    """Runs `work(client, cancel)`, and checks that it ends by the cancellation and leaves no task."""

    async def main(work):
        async def scoped():
            with anyio.CancelScope() as scope:
                async with AsyncClient() as client:
                    await work(client, scope.cancel if request.param == "anyio" else task.cancel)
                    await asyncio.sleep(60)
                    pytest.fail("the cancellation was swallowed")
            return scope.cancel_called

        await asyncio.wait([task := asyncio.create_task(scoped())])
        assert task.cancelled() or task.result()
        assert asyncio.all_tasks() == {asyncio.current_task()}

    return lambda work: asyncio.run(main(work))


@pytest.fixture
def before(monkeypatch):
    """Calls a function before the first request with a method."""
    actions, request = {}, Call.request

    def intercept(call, *words):
        actions.pop(call.method, lambda: None)()
        return request(call, *words)

    monkeypatch.setattr(Call, "request", intercept)
    return actions


@pytest.mark.parametrize("kind", ["lock", "elect"])
def test_a_cancelled_holder_releases(mingle_agent, run, kind):
    async def work(client, cancel):
        async with client.watch_members(), getattr(client, kind)("job", ttl=TTL) as lease:
            cancel()
            await lease.wait()

    run(work)
    assert held(mingle_agent) == []


def test_a_cancelled_release_is_completed(mingle_agent, run, before):
    async def work(client, cancel):
        async with client.lock("job", ttl=TTL):
            before["DELETE"] = cancel

    run(work)
    assert held(mingle_agent) == []


def test_an_interrupted_release_is_completed(mingle_agent, mingle, before):
    with pytest.raises(KeyboardInterrupt), mingle.lock("job", ttl=TTL):
        before["DELETE"] = lambda: signal.default_int_handler(signal.SIGINT, None)
    assert held(mingle_agent) == []


@pytest.mark.parametrize("moment", ["waiting", "granted", "confirming"])
def test_a_cancelled_waiter_leaves_nothing(mingle_agent, mingle, run, before, moment):
    first = mingle.lock("job", ttl=TTL).__enter__()

    async def disturb(cancel):
        await until(lambda: held(mingle_agent)[0]["waiters"])
        if moment != "waiting":
            # This blocks the loop, so the waiter cannot read its ticket yet.
            first.__exit__(None)
            eventually(lambda: not held(mingle_agent)[0]["waiters"])
        if moment == "confirming":
            before["PUT"] = cancel
        else:
            cancel()

    async def work(client, cancel):
        other = asyncio.create_task(disturb(cancel))
        async with client.lock("job", ttl=TTL):
            await other

    run(work)
    if moment == "waiting":
        eventually(lambda: not held(mingle_agent)[0]["waiters"])
        first.__exit__(None)
    eventually(lambda: held(mingle_agent) == [])


def test_a_frozen_agent_does_not_prevent_a_cancellation(mingle_agent, run, before):
    async def work(_, cancel):
        before["POST"] = cancel
        async with AsyncClient(timeout=TTL) as client, client.lock("job"):
            pass

    freeze(mingle_agent)
    run(work)


@pytest.mark.parametrize("outcome", ["failed", "succeeded"])
def test_a_cancelled_job_records_its_result(mingle_agent, run, outcome):
    async def work(client, cancel):
        async def job(lease):
            cancel()
            if outcome == "failed":
                await lease.wait()

        await client.once_per("job", 60, job, ttl=TTL)

    run(work)
    assert (outcomes(mingle_agent), held(mingle_agent)) == ([outcome], [])
