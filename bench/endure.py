#!/usr/bin/env python3
"""An endurance test of the state file.

usage: bench/endure.py kills MINGLE [TIMES]

Kills one agent (SIGKILL) 200 times at random moments while its tags change. The agent knows
the other members only from its state file. Each time it must return to their views with a higher
incarnation, and its state file must never be damaged.

Ports 20000 to 20003 and 21000 to 21003 of 127.0.0.1 must be free.
"""

import http.client
import os
import random
import statistics
import sys
import tempfile
import threading
import time
import urllib.error

from agents import Agent, wait


def kills(program, times):
    folder = tempfile.mkdtemp(prefix="mingle-kills-")
    chance = random.Random(47)
    log = open(os.path.join(folder, "log"), "w+")
    start = lambda *flags: Agent(program, "k", 20003, "--state", folder, *flags, log=log)
    others, victim, back, incarnation = [], None, [], 0
    try:
        others.append(Agent(program, "a", 20000))
        others += (Agent(program, name, port, "--join", others[0].gossip) for name, port in (("b", 20001), ("c", 20002)))
        victim = start("--join", others[0].gossip)
        for number in range(1, times + 1):
            wait("the agent is seen as alive", 10, lambda: others[0].members().get("k", {}).get("state") == "alive")
            end = threading.Thread(target=kill_later, args=(victim, chance.uniform(0, 0.4)))
            end.start()
            load(victim)
            end.join()
            victim = start()
            agreed = lambda: {agent.members()["k"]["state"] + str(agent.members()["k"]["incarnation"]) for agent in [*others, victim]}
            back.append(wait(f"all see the agent after kill {number}", 30, lambda: len(agreed()) == 1 and agreed().pop().startswith("alive")))
            former, incarnation = incarnation, victim.members()["k"]["incarnation"]
            if incarnation <= former:
                sys.exit(f"after kill {number} the incarnation is {incarnation}, not above {former}")
            if number % 20 == 0:
                print(f"{number} kills; time until all saw the agent again: {statistics.median(back):.2f} s median, {max(back):.2f} s maximum", flush=True)
        damaged = [name for name in os.listdir(folder) if "damaged" in name]
        log.seek(0)
        # The agent is right to warn about the flood of tags.
        unexpected = (line for line in log if not ("changes too often" in line and '"member":"k"' in line))
        warnings = sum('"level":"WARN"' in line or '"level":"ERROR"' in line for line in unexpected)
        deaths = sum(change_count(agent, "failed") for agent in others)
        if damaged or warnings:
            sys.exit(f"damaged files: {damaged}; warnings and errors in its log, {log.name}: {warnings}")
        print(f"damaged files: {damaged or 'none'}; warnings and errors in its log: {warnings} (in {log.name}); deaths seen by the others: {deaths:.0f}")
    finally:
        for agent in [*others, *filter(None, [victim])]:
            agent.kill()


def kill_later(agent, seconds):
    time.sleep(seconds)
    agent.kill()


def load(agent):
    """Changes the agent's tags until it is killed."""
    number = 0
    try:
        while True:
            number += 1
            agent.post("/v1/tags", {"set": {"number": str(number)}})
    except (OSError, ValueError, http.client.HTTPException) as error:
        if isinstance(error, urllib.error.HTTPError):
            raise


def change_count(agent, change):
    lines = agent.get("/metrics").splitlines()
    return sum(float(line.split(" ")[1]) for line in lines if line.startswith(f'mingle_changes_total{{change="{change}"}}'))


def main():
    if len(sys.argv) not in (3, 4) or sys.argv[1] != "kills":
        sys.exit(__doc__)
    kills(sys.argv[2], int(sys.argv[3]) if len(sys.argv) == 4 else 200)


main()
