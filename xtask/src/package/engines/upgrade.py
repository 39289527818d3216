"""Upgrades from the last release and rolls back, while applications use the cluster.

usage: upgrade.py FOLDER SOURCE NOTICES AGENT RELEASED_SOURCE RELEASED_AGENT

The first four arguments are those of containers.py.
"""

import json
import sys
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from cluster import VOTERS, WORKLOADS, Cluster, edit
from commands import failure, until
from hosts import isolate, run_tests
from nodes import TOOLS
from shop import LOCAL, Program, Shop

# A request to an old agent can hang, because its pod may vanish while a Service still leads to it.
WRITER = """
while sleep 0.3; do
    key=load/$(hostname)/$((count += 1))
    if timeout 5 mingle kv put "$key" value > /dev/null; then echo "confirmed $key"; else echo "failed $key"; fi
done
"""
HOLDER = "echo holding; until rm /tmp/release-$0 2> /dev/null; do sleep 1; done"


class Trial:
    def __init__(self, folder: Path, source: Path, notices: Path, agent: Path, *released: Path) -> None:
        self.cluster = Cluster(folder, notices, {"new": (source, agent), "released": (released[0], released[1])})
        self.cluster.install("released")
        self.cluster.await_founder()
        self.cluster.await_rollouts()
        self.old_version = self.cluster.mingle(VOTERS[0], "--version")
        self.shop = Shop(self.cluster)
        self.shop.admit()
        self.writers = [Program(self.shop, pod, "writer", "sh", "-c", WRITER) for pod in self.shop.pods]
        self.holders = 0

    def agents(self) -> list[str]:
        return VOTERS + self.cluster.node_agents()

    def await_writes(self) -> None:
        for writer in self.writers:
            count = len(writer.lines("confirmed "))
            until(f"{writer.log.name} shows more writes", lambda: len(writer.lines("confirmed ")) > count, seconds=30)

    @contextmanager
    def keeping_writes(self) -> Iterator[None]:
        """Checks that every agent ends up with each write that any agent has confirmed."""
        self.await_writes()
        yield
        self.await_writes()
        confirmed = {key for writer in self.writers for key in writer.lines("confirmed ")}
        for pod in self.agents():

            def lost() -> set[str]:
                return confirmed - set(self.cluster.mingle(pod, "kv", "list", "load/", "--format={key}").split())

            until(f"{pod} has all writes, but lacks {sorted(lost())}", lambda: not lost(), seconds=30)
        failed = sum(len(writer.lines("failed ")) for writer in self.writers)
        print(f"  all agents have the {len(confirmed)} writes that were confirmed so far; {failed} others failed")

    @contextmanager
    def keeping_locks(self) -> Iterator[None]:
        """Checks that holders with the default TTL keep their locks."""
        holders: dict[tuple[str, str], Program] = {}
        # The holders start one after another, so they renew their leases at different moments.
        for pod in self.shop.pods * 3:
            self.holders += 1
            name = f"lock-{self.holders}"
            holder = holders[pod, name] = Program(self.shop, pod, name, "mingle", "lock", name, "--", "sh", "-c", HOLDER, name)
            until(f"{pod} holds {name}", lambda: holder.lines("holding"), seconds=30)
        yield
        for pod in self.shop.pods:
            self.shop.kubectl("exec", pod, "--", "touch", *(f"/tmp/release-{name}" for owner, name in holders if owner == pod))
        lost = [holder.log.read_text() for holder in holders.values() if holder.process.wait(60) != 0]
        assert not lost, f"{len(lost)} of {len(holders)} holders failed: {lost}"
        print(f"  {len(holders)} holders kept their locks")

    @contextmanager
    def keeping_services(self) -> Iterator[None]:
        """Checks that every DNS response has all instances, and that the node agents still check them afterwards."""
        responses: list[tuple[str, object]] = []
        is_over = threading.Event()

        def query() -> None:
            while not is_over.wait(0.2):
                now = time.strftime("%T", time.gmtime())
                try:
                    responses.append((now, self.shop.resolve()))
                except ChildProcessError as error:
                    responses.append((now, error))

        client = threading.Thread(target=query, daemon=True)
        client.start()
        yield
        for pod in self.shop.pods:
            until(f"the agent of {pod} checks its service", lambda: self.registrations(pod) == {pod: "passing"}, seconds=30)
        is_over.set()
        client.join()
        wrong = [(moment, response) for moment, response in responses if response != set(self.shop.addresses.values())]
        assert responses and not wrong, f"{len(wrong)} of {len(responses)} DNS responses are wrong: {wrong}"
        print(f"  {len(responses)} DNS responses had all instances")

    def registrations(self, pod: str) -> dict[str, str]:
        return {it["id"]: it["status"] for it in json.loads(self.shop.request(pod, f"{LOCAL}/v1/offers"))}


def an_upgrade_loses_no_write(trial: Trial) -> None:
    cluster = trial.cluster
    # As the manual says, the founder keeps its image, because a Job cannot be changed.
    edit(cluster.manifests["new"] / "agents/kustomization.yaml", r"(name: mingle-founder\n.*\n *newTag:) new", r"\1 released")
    with trial.keeping_writes():
        cluster.apply("new")
        cluster.await_rollouts()
    for pod in trial.agents():
        assert cluster.mingle(pod, "--version") != trial.old_version, pod


def replacing_new_agents_loses_no_write_lock_or_service(trial: Trial) -> None:
    cluster = trial.cluster
    trial.shop.register_all()
    # There is no registry, so an init container stands for the time that a node needs to pull an image.
    confined = {"allowPrivilegeEscalation": False, "capabilities": {"drop": ["ALL"]}}
    pull = {"name": "pull", "image": TOOLS, "command": ["sleep", "3"], "securityContext": confined}
    before = cluster.ids("mingle") | cluster.ids("mingle-node")
    with trial.keeping_writes(), trial.keeping_locks(), trial.keeping_services():
        for workload in WORKLOADS:
            cluster.kubectl("patch", workload, "--patch", json.dumps({"spec": {"template": {"spec": {"initContainers": [pull]}}}}))
        cluster.await_rollouts()
    assert before.keys().isdisjoint(cluster.ids("mingle") | cluster.ids("mingle-node"))


def a_failed_rollout_stops_and_is_undone_without_a_loss(trial: Trial) -> None:
    cluster = trial.cluster
    voters, agents = cluster.ids("mingle"), cluster.ids("mingle-node")

    def readiness_of_new_pods(name: str, before: dict[str, str], *flags: str) -> str:
        pods = (pod for uid, pod in cluster.ids(name).items() if uid not in before)
        return "".join(failure(lambda: cluster.mingle(pod, "info", "--ready", *flags)) for pod in pods)

    with trial.keeping_writes(), trial.keeping_locks(), trial.keeping_services():
        # Both new pods run, but never become ready: the voter has no log, and the node agent cannot join.
        cluster.kubectl("set", "env", "statefulset/mingle", "--containers=mingle", "MINGLE_STATE=/var/lib/mingle/empty")
        cluster.kubectl("set", "env", "daemonset/mingle-node", "--containers=mingle", "MINGLE_LABEL=wrong")
        until("the new voter does not vote", lambda: "mingle council add" in readiness_of_new_pods("mingle", voters, "--all-voters"))
        until("the new node agent has not joined", lambda: "has not joined" in readiness_of_new_pods("mingle-node", agents))
        cluster.await_available(0)
        trial.await_writes()
        for workload in WORKLOADS:
            cluster.kubectl("rollout", "undo", workload)
        cluster.await_rollouts()
    for name, before in (("mingle", voters), ("mingle-node", agents)):
        assert len(before.keys() & cluster.ids(name).keys()) == 2, f"the rollout of {name} did not stop at its first pod"


def a_rollback_loses_no_write(trial: Trial) -> None:
    cluster = trial.cluster
    with trial.keeping_writes():
        for workload in WORKLOADS:
            cluster.kubectl("rollout", "undo", workload, "--to-revision=1")
        cluster.await_rollouts()
    for pod in trial.agents():
        assert cluster.mingle(pod, "--version") == trial.old_version, pod
    cluster.mingle(cluster.node_agents()[0], "lock", "probe", "--", "/usr/bin/mingle", "version")


TESTS = (
    an_upgrade_loses_no_write,
    replacing_new_agents_loses_no_write_lock_or_service,
    a_failed_rollout_stops_and_is_undone_without_a_loss,
    a_rollback_loses_no_write,
)

if __name__ == "__main__":
    paths = list(map(Path, sys.argv[1:]))
    isolate(paths[0], lambda: run_tests(Trial(*paths), TESTS))
