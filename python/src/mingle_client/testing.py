"""Runs real agents for tests."""

import json
import os
import shutil
import subprocess
import sys
from pathlib import Path

from ._endpoint import FilePath
from .errors import Error


def program() -> str:
    """Finds the command `mingle`: in `MINGLE_AGENT`, next to this Python, or on the path."""
    folders = os.pathsep.join([str(Path(sys.executable).parent), os.environ.get("PATH", "")])
    if found := shutil.which(os.environ.get("MINGLE_AGENT") or "mingle", path=folders):
        return found
    raise Error("the command mingle is missing; install the package mingle-agent, or name it in MINGLE_AGENT")


class Agent:
    """An agent on free ports of the loopback, with its state and its log in a folder. A `with` block ends it.

    `flags` are further ones of `mingle agent`, such as `"--join", other.gossip`.
    """

    def __init__(self, folder: FilePath, *flags: str, name: str = "test", address: str = "127.0.0.1:0") -> None:
        self.folder, self.name, self._flags = Path(folder), name, flags
        self.address, self.gossip = address, "127.0.0.1:0"
        self.folder.mkdir(parents=True, exist_ok=True)
        self.start()

    def __enter__(self) -> "Agent":
        return self

    def __exit__(self, *_: object) -> None:
        self.kill()

    def start(self) -> None:
        """Starts the agent and waits until it is ready. After `kill`, it has the same addresses and state again."""
        places = [f"--name={self.name}", f"--bind={self.gossip}", f"--http={self.address}", f"--state={self.folder / 'state'}"]
        with (self.folder / "log").open("a") as log:
            command = [program(), "agent", "--json", *places, *self._flags]
            self.process = subprocess.Popen(command, stdout=subprocess.PIPE, stderr=log, env=_environment(), text=True)
        line = self.process.stdout.readline() if self.process.stdout else ""
        if not line:
            self.kill()
            raise Error(f"the agent did not start: {(self.folder / 'log').read_text()}")
        ready = json.loads(line)
        self.address, self.gossip = ready["http"], ready["gossip"]

    def kill(self) -> None:
        """Ends the agent as a crash does."""
        with self.process:
            self.process.kill()

    def run(self, *arguments: str) -> str:
        """Runs `mingle` with these arguments against this agent, and returns its output."""
        environment = {**_environment(), "MINGLE_HTTP": self.address}
        result = subprocess.run([program(), *arguments], capture_output=True, text=True, env=environment, check=False)
        if result.returncode:
            raise Error(f"mingle {arguments[0]} has failed: {result.stderr}")
        return result.stdout


def _environment() -> dict[str, str]:
    """Leaves out the settings of the developer's own agent, which could make this one join a real cluster."""
    return {name: value for name, value in os.environ.items() if not name.startswith("MINGLE_")}
