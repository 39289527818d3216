import subprocess
import sys
from pathlib import Path

import pytest
from conftest import held

PATCH = "from gevent import monkey; monkey.patch_all()\n"
CLIENT = "import mingle_client; client = mingle_client.Client(); client.members()\n"
WORK = """
import gevent, os
from conftest import eventually

def files():
    client.close()
    return len(os.listdir("/dev/fd"))

client.members()
gevent.sleep()
before = files()
with client.lock("first", ttl=4) as first, client.lock("second", ttl=4):
    monkey.get_original("time", "sleep")(4)
    other = gevent.spawn(int)
    while not other.ready():
        first.wait(0.01)
eventually(lambda: files() == before)
"""


@pytest.mark.parametrize("start", [PATCH + CLIENT, CLIENT + PATCH], ids=["patched first", "patched last"])
def test_leases_outlast_a_call_that_blocks_all_greenlets(mingle_agent, start):
    subprocess.run([sys.executable, "-c", start + WORK], cwd=Path(__file__).parent, check=True, timeout=100)


KILLED = """
import gevent, httpx

def read(response, read=httpx.Response.read):
    if not interrupted.is_set():
        interrupted.set()
        worker.kill(block=False)
        gevent.sleep()
    return read(response)

interrupted, httpx.Response.read = gevent.event.Event(), read
worker = gevent.spawn(client.lock("job", ttl=60).__enter__)
assert isinstance(worker.get(), gevent.GreenletExit)
"""


def test_a_killed_greenlet_releases_a_lock_that_was_just_granted(mingle_agent):
    subprocess.run([sys.executable, "-c", PATCH + CLIENT + KILLED], check=True, timeout=100)
    assert held(mingle_agent) == []


@pytest.mark.parametrize("start", [PATCH, "import mingle_client\n" + PATCH], ids=["patched first", "preloaded"])
def test_a_trio_that_needs_epoll_does_no_harm(mingle_agent, tmp_path, start):
    (tmp_path / "trio.py").write_text("import select; select.epoll")
    path = f"import sys; sys.path.insert(0, {str(tmp_path)!r})\n"
    subprocess.run([sys.executable, "-c", path + start + CLIENT], check=True, timeout=100)
