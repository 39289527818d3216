#!/usr/bin/env python3
"""Measures what tokens, their prefixes and the audit log cost in write throughput.

usage: bench/tokens.py MINGLE

One agent for each setting runs in a network namespace, without a state directory, because a disk
would hide the cost. The agents take turns, and log to a file. Needs `wrk` and `ip`.
"""

import os
import re
import statistics
import sys
import tempfile
from contextlib import ExitStack
from pathlib import Path

from agents import Agent, isolate, run
from replicas import PUTS, cpu_seconds

SECONDS, ROUNDS = 2, 11
TOKEN = "0123456789abcdef0123456789abcdef"
LIMITED = f"write {TOKEN} name=shop service=shop lock=shop/ event=shop- read-kv=default/all/ kv=default/key/"
SETTINGS = {
    "no token": ("", []),
    "admin token": (f"admin {TOKEN}", []),
    "limited token": (LIMITED, []),
    "limited token, audit log": (LIMITED, ["--audit-log"]),
}


def write(agent: Agent, script: Path) -> tuple[float, float]:
    """Returns the writes per second, and the agent's CPU time for each in microseconds."""
    before, header = cpu_seconds([agent]), f"Authorization: Bearer {TOKEN}"
    report = run("wrk", "-t1", "-c16", f"-d{SECONDS}s", "-H", header, "-s", str(script), f"http://{agent.http}")
    count = re.search(r"(\d+) requests in", report)
    if not count or "Non-2xx" in report:
        sys.exit(report)
    return int(count[1]) / SECONDS, (cpu_seconds([agent]) - before) * 1e6 / int(count[1])


def main() -> None:
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    isolate()
    os.umask(0o077)
    with ExitStack() as cleanup:
        directory, agents = Path(cleanup.enter_context(tempfile.TemporaryDirectory())), {}
        (directory / "puts.lua").write_text(PUTS)
        log = cleanup.enter_context((directory / "log").open("a"))
        for index, (name, (line, flags)) in enumerate(SETTINGS.items()):
            (directory / str(index)).write_text(line)
            token = ["--http-token-file", str(directory / str(index))] if line else []
            agents[name] = Agent(sys.argv[1], "a", 20000 + index, *token, *flags, log=log)
            cleanup.callback(agents[name].kill)
        rounds = [{name: write(agent, directory / "puts.lua") for name, agent in agents.items()} for _ in range(ROUNDS)]
        for name in SETTINGS:
            rate, cpu = (statistics.median(each[name][part] for each in rounds) for part in (0, 1))
            share = statistics.median(each[name][0] / each["no token"][0] for each in rounds)
            print(f"{name}: {rate:,.0f} writes/s, {share:.0%} of no token, {cpu:.1f} µs of CPU each")
        print("reports of dropped lines:", (directory / "log").read_text().count("lines were dropped"))


if __name__ == "__main__":
    main()
