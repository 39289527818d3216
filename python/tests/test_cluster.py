import asyncio
import signal
from concurrent.futures import ThreadPoolExecutor

import pytest
from conftest import eventually

from mingle_client import AsyncClient, Event, Gap, errors
from mingle_client.testing import Agent


def test_members_and_their_changes(mingle_agent, client, tmp_path):
    with client.watch_members() as changes:
        assert [it.name for it in next(changes).members] == ["test"]
        with Agent(tmp_path, "--join", mingle_agent.gossip, "--tag", "role=web", "--ephemeral=1h", name="b") as other:
            assert next(changes).kind == "joined"
            [member] = client.members(state="alive", tags={"role": "w.*"})
            assert (member.name, f"{member.ip}:{member.port}", member.tags) == ("b", other.gossip, {"role": "web"})
            assert [it.grace_period for it in client.members()] == [3600, None]
        assert next(it for it in changes if it.kind == "failed").member.state == "dead"
    assert client.event("any").skipped == ["b"]


def test_events_and_queries(mingle_agent, mingle, client):
    with client.listen("user:deploy", "query:load") as messages, ThreadPoolExecutor() as pool:
        client.event("other")
        assert client.event("deploy", b"\xff", nodes="test").reached == ["test"]
        assert next(messages) == Event("deploy", b"\xff", "test")
        asking = pool.submit(mingle.query, "load", "of what")
        query = next(messages)
        client.answer(query, query.payload.upper())
        assert [(it.member, it.payload) for it in asking.result()] == [("test", b"OF WHAT")]
        with pytest.raises(errors.QueryClosed):
            client.answer(query)
        assert [it.outcome for it in client.query("nobody")] == ["unheard"]
        mingle_agent.process.send_signal(signal.SIGTERM)
        mingle_agent.process.communicate()
        mingle_agent.start()
        assert next(messages) == Gap()


def test_an_event_never_misses_its_targets_in_silence(client):
    with pytest.raises(errors.Undelivered, match="absent") as error:
        client.event("deploy", nodes=["test", "absent"])
    assert error.value.receipt.reached == ["test"]
    with pytest.raises(ValueError, match="nodes is empty"):
        client.event("deploy", nodes=[])


def test_a_service_from_its_offer_to_its_removal(client):
    with client.services.watch("web") as lists:
        assert next(lists) == []
        client.services.add("web", 8080, tags=["canary"], meta={"v": "1"}, checks=[{"ttl": "1h"}])
        assert eventually(lambda: client.services.instances("web", healthy=False))[0].status == "critical"
        client.services.report("web")
        [instance] = next(lists)
        assert (instance.ip, instance.port, instance.tags, instance.meta) == ("127.0.0.1", 8080, ["canary"], {"v": "1"})
        assert client.services.owners("web", "a&b=ü", 2) == [instance]
        for key, error in [("", errors.InvalidRequest), ("k" * 70_000, ValueError)]:
            with pytest.raises(error):
                client.services.owners("web", key)
        client.services.drain("web")
        assert next(lists) == []
        assert client.services.owners("web", "key") == []
        client.services.resume("web")
        assert client.services.instances("web") == []
        client.services.report("web")
        assert (next(lists), client.services.names()) == ([instance], ["web"])
        client.services.remove("web")
        assert next(lists) == []


def test_a_cancelled_read_of_a_watch_is_a_gap(mingle_agent):
    async def main():
        async with AsyncClient() as client, client.listen() as events:
            with pytest.raises(asyncio.TimeoutError):
                await asyncio.wait_for(anext(events), 0.1)
            assert await anext(events) == Gap()

    asyncio.run(main())
