"""Starts the programs of a test, in a network namespace without a route."""

import json
import os
import subprocess
import tempfile
import time
import unittest
import urllib.request
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

AGENT = os.environ["MINGLE_AGENT"]
EXAMPLES = Path(__file__).resolve().parents[2] / "deploy/services"
DEADLINE = 60
# The tests name each difference from Consul that they meet with words of this page.
DIFFERENCES = (Path(__file__).resolve().parents[2] / "docs/reference/consul.md").read_text()


def request(url: str, method: str = "GET", body: object = None) -> str:
    data = None if body is None else json.dumps(body).encode()
    with urllib.request.urlopen(urllib.request.Request(url, data, method=method), timeout=DEADLINE) as answer:
        return str(answer.read().decode())


def get(url: str) -> Any:
    return json.loads(request(url))


def run(*line: str) -> str:
    return subprocess.run(line, check=True, stdout=subprocess.PIPE, text=True, timeout=DEADLINE).stdout


class Stage(unittest.TestCase):
    """Agent N has the IP 127.0.0.N and the default ports. All processes end with their test."""

    def setUp(self) -> None:
        # Consul and Traefik look for updates, and the ports are fixed.
        self.assertEqual(run("ip", "route"), "", "run this with `cargo xtask clients`")
        self.folder = Path(self.enterContext(tempfile.TemporaryDirectory()))

    def start(self, *line: str, env: Mapping[str, str] = {}) -> "subprocess.Popen[bytes]":
        log = self.enterContext(open(self.folder / "log", "ab"))
        process = subprocess.Popen(line, stdout=log, stderr=log, cwd=self.folder, env={**os.environ, **env})
        self.addCleanup(process.wait)
        self.addCleanup(process.terminate)
        return process

    def file(self, name: str, text: str) -> str:
        (self.folder / name).write_text(text)
        return str(self.folder / name)

    def agent(self, number: int, *flags: str, seed: int | None = 1, env: Mapping[str, str] = {}) -> "subprocess.Popen[bytes]":
        ip = f"127.0.0.{number}"
        places = [f"--{flag}={ip}" for flag in ["bind", "http", "dns", "consul-api"]]
        join = [] if seed in (None, number) else [f"--join=127.0.0.{seed}"]
        process = self.start(AGENT, "agent", f"--name=n{number}", *places, *join, *flags, env=env)
        self.until(lambda: request(f"http://{ip}:7374/readyz") != "", True)
        return process

    def consul(self, number: int, *flags: str) -> "subprocess.Popen[bytes]":
        """Starts a Consul of one server, with the name and the IP of an agent."""
        ip = f"127.0.0.{number}"
        places = [f"-node=n{number}", f"-bind={ip}", f"-client={ip}", "-grpc-port=-1", *flags]
        process = self.start("consul", "agent", "-dev", "-log-level=err", "-hcl=disable_update_check=true", *places)
        port = dict(flag.split("=", 1) for flag in flags).get("-http-port", "8500")
        self.until(lambda: [it["Node"]["TaggedAddresses"] is not None for it in get(f"http://{ip}:{port}/v1/health/service/consul")], [True])
        return process

    def until(self, look: Callable[[], object], expected: object) -> None:
        end = time.monotonic() + DEADLINE
        while True:
            try:
                seen = look()
            except (OSError, subprocess.CalledProcessError) as error:
                seen = error
            if seen == expected:
                return
            if time.monotonic() > end:
                self.fail(f"{seen!r} instead of {expected!r}\n{(self.folder / 'log').read_text()[-4000:]}")
            time.sleep(0.05)
