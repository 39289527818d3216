"""Runs agents on loopback addresses, for the scripts in this directory. Linux only."""

import json
import os
import socket
import subprocess
import sys
import time
import urllib.request
from collections.abc import Callable
from contextlib import ExitStack
from typing import IO, Any


class Agent:
    """A `mingle agent` process with gossip on `port` and HTTP on `port + 1000`."""

    def __init__(self, program: str, name: str, port: int, *flags: str, log: int | IO[str] = subprocess.DEVNULL) -> None:
        self.program, self.name = program, name
        self.gossip, self.http = f"127.0.0.1:{port}", f"127.0.0.1:{port + 1000}"
        places = ["--name", name, "--bind", self.gossip, "--http", self.http]
        command = [program, "agent", "--json", "--log-format", "json", *places, *flags]
        self.process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=log, text=True)
        line = self.process.stdout.readline() if self.process.stdout else ""
        if not line or json.loads(line)["event"] != "ready":
            sys.exit(f"{name} did not start")

    def get(self, path: str) -> str:
        with urllib.request.urlopen(f"http://{self.http}{path}", timeout=20) as answer:
            return str(answer.read(), "utf-8")

    def post(self, path: str, body: object) -> Any:
        headers = {"Content-Type": "application/json"}
        request = urllib.request.Request(f"http://{self.http}{path}", json.dumps(body).encode(), headers)
        with urllib.request.urlopen(request, timeout=20) as answer:
            return json.load(answer)

    def members(self) -> dict[str, Any]:
        """Returns the members by name."""
        return {member["name"]: member for member in json.loads(self.get("/v1/members"))}

    def alive(self) -> int:
        return sum(member["state"] == "alive" for member in self.members().values())

    def metric(self, name: str) -> float:
        """Returns a gauge or counter, summed over its labels."""
        lines = [line.split(" ") for line in self.get("/metrics").splitlines() if not line.startswith("#")]
        return sum(float(value) for key, value in lines if key.split("{")[0] in (f"mingle_{name}", f"mingle_{name}_total"))

    def resident_kb(self) -> int:
        with open(f"/proc/{self.process.pid}/status") as file:
            return next(int(line.split()[1]) for line in file if line.startswith("VmRSS"))

    def kill(self) -> None:
        with self.process:
            self.process.kill()


def start(cleanup: ExitStack, *command: str, cwd: str | None = None) -> subprocess.Popen[bytes]:
    """Starts an agent of any system without output. `cleanup` kills it."""
    process = cleanup.enter_context(subprocess.Popen(command, cwd=cwd, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL))
    cleanup.callback(process.kill)
    return process


def run(*command: str) -> str:
    return subprocess.run(command, check=True, capture_output=True, text=True).stdout


def isolate() -> None:
    """Restarts the script in a network namespace of its own, unless it has only a loopback interface already."""
    if [name for _, name in socket.if_nameindex()] != ["lo"]:
        os.execvp("unshare", ["unshare", "--net", "--map-root-user", sys.executable, *sys.argv])
    run("ip", "link", "set", "lo", "up")


def wait(what: str, seconds: float, is_done: Callable[[], object]) -> float:
    """Polls until `is_done()`, and returns the time that took."""
    begin = time.monotonic()
    while not is_done():
        if time.monotonic() - begin > seconds:
            raise TimeoutError(f"{what}: not within {seconds} s")
        time.sleep(0.02)
    return time.monotonic() - begin
