#!/usr/bin/env python3
"""Compares the cost of a replicated store between two versions of the agent.

usage: bench/replicas.py MINGLE OTHER_MINGLE

Three agents with state directories run in a network namespace, first with a thousand entries and
then with a million. The versions take turns. Needs `wrk` and `ip`, and 6 GB of memory.
"""

import json
import os
import re
import statistics
import sys
import tempfile
import time
from contextlib import ExitStack

from agents import Agent, isolate, run, wait

IDLE_SECONDS, WRITE_SECONDS, ROUNDS = 60, 3, 5
TICKS = os.sysconf("SC_CLK_TCK")
PUTS = """request = function()
  return wrk.format("PUT", "/v1/kv/default/key/" .. math.random(0, 999), nil, string.rep("w", 100))
end"""


def sent_bytes() -> int:
    with open("/proc/net/dev") as file:
        return next(int(line.split()[1]) for line in file if line.strip().startswith("lo:"))


def cpu_seconds(agents: list[Agent]) -> float:
    ticks = 0
    for agent in agents:
        with open(f"/proc/{agent.process.pid}/stat") as file:
            ticks += sum(map(int, file.read().rsplit(")", 1)[1].split()[11:13]))
    return ticks / TICKS


def fill(agents: list[Agent], entries: int) -> None:
    for first in range(0, entries, 1000):
        batch = [{"key": f"key/{number}", "value": "v" * 100} for number in range(first, first + 1000)]
        agents[0].post("/v1/kv/default?held_by=3", {"entries": batch})


def write(agent: Agent, script: str) -> float:
    """Overwrites entries through one agent, and returns the writes per second."""
    report = run("wrk", "-t1", "-c16", f"-d{WRITE_SECONDS}s", "-s", script, f"http://{agent.http}")
    rate = re.search(r"Requests/sec:\s*([\d.]+)", report)
    if not rate or "Non-2xx" in report:
        sys.exit(report)
    return float(rate[1])


def start(cleanup: ExitStack, program: str, directory: str, port: int) -> list[Agent]:
    agents: list[Agent] = []
    for index, name in enumerate("abc"):
        flags = ["--state", f"{directory}/{port}-{name}", "--store-size", "1GiB"]
        flags += ["--join", agents[0].gossip] if agents else []
        agents.append(Agent(program, name, port + index, *flags))
        cleanup.callback(agents[-1].kill)
    wait("the join", 30, lambda: all(agent.alive() == 3 for agent in agents))
    return agents


def measure(programs: list[str], entries: int) -> list[dict[str, float]]:
    figures: list[dict[str, float]] = [{} for _ in programs]
    with tempfile.TemporaryDirectory() as directory:
        # The counters of the interface cannot tell two clusters apart.
        for index, program in enumerate(programs):
            with ExitStack() as cleanup:
                agents = start(cleanup, program, directory, 20000 + 10 * index)
                fill(agents, entries)
                figures[index]["fill, CPU s"] = cpu_seconds(agents)
                time.sleep(30)  # probes slow down after the last write
                sent, cpu = sent_bytes(), cpu_seconds(agents)
                time.sleep(IDLE_SECONDS)
                figures[index]["idle, bytes/s per agent"] = (sent_bytes() - sent) / IDLE_SECONDS / 3
                figures[index]["idle, CPU ms/s per agent"] = (cpu_seconds(agents) - cpu) / IDLE_SECONDS / 3 * 1000
        with ExitStack() as cleanup:
            with open(script := f"{directory}/puts.lua", "w") as file:
                file.write(PUTS)
            clusters = [start(cleanup, it, directory, 20000 + 10 * index) for index, it in enumerate(programs)]
            rounds = [[write(agents[0], script) for agents in clusters] for _ in range(1 + ROUNDS)]
            for index, rates in enumerate(zip(*rounds[1:])):
                figures[index]["writes/s"] = statistics.median(rates)
    return figures


def main() -> None:
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    isolate()
    for entries in (1000, 1_000_000):
        ours, theirs = measure(sys.argv[1:], entries)
        print(json.dumps({"entries": entries} | {name: [round(ours[name], 2), round(theirs[name], 2)] for name in ours}), flush=True)


if __name__ == "__main__":
    main()
