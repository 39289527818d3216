import os
import re
import socket
import subprocess
import sys
from contextlib import suppress
from pathlib import Path

import httpx
import pytest
from conftest import eventually

PAGE = Path(__file__).parents[2] / "docs/guides/python-servers.md"
RECIPES = re.findall(r"```python\n(.*?)```.*?```text\n(.*?)\n```", PAGE.read_text(), re.DOTALL)


@pytest.mark.parametrize(("code", "command"), RECIPES, ids=["gunicorn", "uvicorn"])
def test_a_service_outlasts_its_workers_but_not_its_server(mingle, tmp_path, code, command):
    def statuses():
        return [instance.status for instance in mingle.services.instances("shop", healthy=False)]

    def serves():
        with suppress(httpx.TransportError):
            assert httpx.get(f"http://127.0.0.1:{port}", trust_env=False, verify=False).text == "blue"
            return True

    def has_recycled():
        return serves() and len(re.findall("Booting worker|startup complete", log.read_text())) >= 4

    mingle.kv.put("web/colour", "blue")
    (tmp_path / "shop.py").write_text(code)
    # A socket that does not listen keeps other tests away from the port.
    with socket.socket() as reserved:
        reserved.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
        reserved.bind(("127.0.0.1", 0))
        port, log = reserved.getsockname()[1], tmp_path / "log"
        environment = os.environ | {"HOST": "127.0.0.1", "PORT": str(port), "HOME": str(tmp_path)}
        script = f'exec "$0" -m {command.replace("1000", "5")} >log 2>&1'
        with subprocess.Popen(["sh", "-c", script, sys.executable], cwd=tmp_path, env=environment) as server:
            try:
                eventually(lambda: statuses() == ["passing"])
                # A removal would end the draining, even if the next worker added the service again at once.
                mingle.services.drain("shop")
                eventually(has_recycled)
                eventually(lambda: statuses() == ["draining"])
                mingle.services.resume("shop")
            finally:
                server.terminate()
        eventually(lambda: statuses() == ["critical"])
    assert "Traceback" not in log.read_text()
