import pytest
from conftest import eventually

from mingle_client import Gap, Ready, SyncStatus, errors
from mingle_client.testing import Agent


@pytest.mark.parametrize("key", ["web/colour", "..", "a/../b", "/x//y/", "ü ?#%2F+&", "a\nb"])
def test_keys_and_values_come_back_exactly(mingle, key):
    for value in [b"", b"text", b"\xff\0\n", "ü\u2028".encode()]:
        mingle.kv.put(key, value)
        assert mingle.kv.get(key) == value
        assert [(it.key, it.value) for it in mingle.kv.list(key)] == [(key, value)]


def test_writes_and_removals(client):
    assert (client.kv.get("a"), client.kv.entry("a"), client.kv.delete("a")) == (None, None, False)
    client.kv.put("a", "ü", ttl=3600)
    client.kv.put("b/1", bytearray(1 << 20))
    entry = client.kv.entry("a")
    assert (entry.value, entry.writer, round(entry.ttl, -2)) == ("ü".encode(), "test", 3600)
    assert (client.kv.delete_prefix("b/"), client.kv.delete("a"), client.kv.list()) == (1, True, [])


def test_wrong_input_names_its_cause(client):
    with pytest.raises(TypeError, match="not int"):
        client.kv.put("a", 5)
    with pytest.raises(ValueError, match="empty"):
        client.kv.get("")
    with pytest.raises(errors.UnknownStore, match="--store"):
        client.store("other").get("a")
    with pytest.raises(errors.BodyTooLarge):
        client.kv.put("a", bytes(1 + (1 << 20)))


def test_a_watch_begins_again_after_a_restart(mingle_agent, client, caplog):
    client.kv.put("web/a", b"\xff" * 300_000)
    with client.kv.watch("web/") as changes:
        assert (next(changes).entry.value, next(changes)) == (b"\xff" * 300_000, Ready())
        client.kv.put("other", b"")
        client.kv.put("web/b", b"2")
        assert next(changes).entry.key == "web/b"
        client.kv.delete("web/a")
        assert next(changes).kind == "removed"
        mingle_agent.kill()
        mingle_agent.start()
        assert (next(changes), next(changes).entry.key, next(changes)) == (Gap(), "web/b", Ready())
    assert "reconnecting" in caplog.text


def test_reads_warn_during_the_first_sync(mingle_agent, client, connect, tmp_path):
    # The sync cannot finish while the entries are too large for the new agent.
    for key in range(17):
        client.kv.put(f"blob/{key}", bytes(1 << 20))
    client.kv.put("port", b"80")
    with Agent(tmp_path / "new", "--store-size=1MiB", "--join", mingle_agent.gossip, name="new") as agent:
        store = connect(agent.address).kv
        eventually(lambda: store.sync_status().first_sync == "receiving")
        with pytest.warns(errors.SyncWarning):
            assert store.get("port") is None
        with pytest.raises(errors.SyncWarning):
            store.list()
        client.kv.delete_prefix("blob/")
        eventually(lambda: store.sync_status() == SyncStatus("complete", 0, None, None))
        assert store.get("port") == b"80"
    with pytest.raises(errors.UnknownStore):
        client.store("other").sync_status()
