#!/usr/bin/env python3
"""Counts the events and answers that get lost among Serf and mingle agents, and times a query to 100 members.

usage: bench/serf.py MINGLE SERF [mixes [PERCENT] | query]

PERCENT of all UDP packets are dropped. Linux only, with `unshare`, `ip` and `nft`. It runs in a network namespace of its own.
Both kinds of agent get the same commands, through Serf's RPC.
"""

import json
import os
import statistics
import subprocess
import sys
import tempfile
import time
import urllib.request
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

from agents import isolate, run, start, wait

EVENTS, QUERIES, ROUNDS = 30, 10, 21
HANDLERS = ("user=echo $SERF_USER_EVENT >> $SERF_SELF_NAME", "query:who=echo here")


@dataclass(frozen=True)
class Agent:
    kind: str
    ip: str

    def command(self, program: str) -> list[str]:
        if self.kind == "Serf":
            places = [f"-node={self.ip}", f"-bind={self.ip}", f"-rpc-addr={self.ip}:7373", "-retry-join=127.0.1.1", "-retry-interval=1s"]
            return [program, "agent", *places, *(f"-event-handler={it}" for it in HANDLERS)]
        places = [f"--name={self.ip}", f"--bind={self.ip}", f"--serf-rpc={self.ip}:7373", f"--http={self.ip}:7374", "--retry-join=127.0.1.1"]
        return [program, "agent", *places, *(f"--on={it}" for it in HANDLERS)]


@dataclass
class Cluster:
    programs: dict[str, str]
    agents: list[Agent]
    folder: Path

    def serf(self, agent: Agent, verb: str, *words: str) -> str:
        return run(self.programs["Serf"], verb, f"-rpc-addr={agent.ip}:7373", *words)

    def knows_all(self, agent: Agent) -> bool:
        try:
            return len(self.serf(agent, "members", "-status=alive").splitlines()) == len(self.agents)
        except subprocess.CalledProcessError:
            return False

    def of(self, kind: str) -> list[Agent]:
        return [agent for agent in self.agents if agent.kind == kind]

    def events(self, agent: Agent) -> list[str]:
        file = self.folder / agent.ip
        return file.read_text().split() if file.exists() else []


@contextmanager
def cluster(programs: dict[str, str], serfs: int, mingles: int) -> Iterator[Cluster]:
    agents = [Agent(kind, f"127.0.1.{n}") for n, kind in enumerate(["Serf"] * serfs + ["mingle"] * mingles, 1)]
    with tempfile.TemporaryDirectory() as folder, ExitStack() as ends:
        for agent in agents:
            start(ends, *agent.command(programs[agent.kind]), cwd=folder)
            time.sleep(0.05)
        started = Cluster(programs, agents, Path(folder))
        for agent in agents:
            wait(f"{agent} knows all members", 180, lambda: started.knows_all(agent))
        time.sleep(5)  # let the traffic of the joins end
        yield started


@contextmanager
def loss(percent: int) -> Iterator[None]:
    rule = f"meta l4proto udp numgen random mod 100 < {percent} drop;" if percent else ""
    run("nft", f"table ip loss {{ chain input {{ type filter hook input priority 0; {rule} }}; }}")
    try:
        yield
    finally:
        run("nft", "delete table ip loss")


def losses(mix: Cluster, kind: str) -> str:
    """Lets the agents of one kind send in turn. An event counts as lost if it has not run 3 s after the last one."""
    senders, names = mix.of(kind), [f"{kind}-{n}" for n in range(EVENTS)]
    for n, name in enumerate(names):
        mix.serf(senders[n % len(senders)], "event", "-coalesce=false", name)
        time.sleep(0.1)
    time.sleep(3)
    ran = {agent: [it for it in mix.events(agent) if it in names] for agent in mix.agents}
    with ThreadPoolExecutor(QUERIES) as pool:
        asking = []
        for n in range(QUERIES):
            asking.append(pool.submit(mix.serf, senders[n % len(senders)], "query", "-format=json", "who"))
            time.sleep(0.3)
        answers = [json.loads(it.result())["Responses"] for it in asking]
    parts = []
    for receiver in ("Serf", "mingle"):
        if agents := mix.of(receiver):
            events = sum(EVENTS - len(set(ran[agent])) for agent in agents)
            unheard = sum(agent.ip not in each for agent in agents for each in answers)
            parts.append(f"{receiver} lost {events}/{EVENTS * len(agents)} events, {unheard}/{QUERIES * len(agents)} answers")
    return f"{'; '.join(parts)}; {sum(len(it) - len(set(it)) for it in ran.values())} repeated"


def mixes(programs: dict[str, str], percent: int) -> None:
    for serfs in (20, 19, 15, 10, 5, 1):
        with cluster(programs, serfs, 20 - serfs) as mix, loss(percent):
            for kind in filter(mix.of, ("Serf", "mingle")):
                print(f"{serfs} Serf + {20 - serfs} mingle, sent by {kind}: {losses(mix, kind)}", flush=True)


def ask(agent: Agent, name: str, outcome: str) -> float:
    """Returns the milliseconds until the end of a query."""
    body, begin = json.dumps({"name": name}).encode(), time.monotonic()
    request = urllib.request.Request(f"http://{agent.ip}:7374/v1/queries", body, {"Content-Type": "application/json"})
    with urllib.request.urlopen(request) as response:
        count = response.read().decode().count(f'"outcome":"{outcome}"')
    if count != 100:
        sys.exit(f"{count} of 100 members have the outcome {outcome}")
    return (time.monotonic() - begin) * 1000


def query(programs: dict[str, str]) -> None:
    with cluster(programs, 0, 100) as mingles:
        for what, name, outcome in (("without a handler", "nobody", "unheard"), ("with a shell on each", "who", "answered")):
            first, *times = [ask(mingles.agents[0], name, outcome) for _ in range(1 + ROUNDS)]
            print(f"mingle {what}: {statistics.median(times):.0f} ms ({min(times):.0f} to {max(times):.0f}), first {first:.0f}", flush=True)
    with cluster(programs, 100, 0) as serfs:
        begin = time.monotonic()
        answers = json.loads(serfs.serf(serfs.agents[0], "query", "-format=json", "who"))["Responses"]
        print(f"Serf with a shell on each: {(time.monotonic() - begin) * 1000:.0f} ms, {len(answers)} answers")


def main() -> None:
    if len(sys.argv) < 3 or sys.argv[3:4] not in ([], ["mixes"], ["query"]):
        sys.exit(__doc__)
    isolate()
    programs = {"mingle": os.path.abspath(sys.argv[1]), "Serf": os.path.abspath(sys.argv[2])}
    if sys.argv[3:4] != ["query"]:
        mixes(programs, int(sys.argv[4]) if len(sys.argv) > 4 else 0)
    if sys.argv[3:4] != ["mixes"]:
        query(programs)


if __name__ == "__main__":
    main()
