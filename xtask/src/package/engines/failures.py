"""Installs the manifests, and takes the voters through crashes, rollouts and the loss of volumes.

usage: failures.py FOLDER SOURCE NOTICES AGENT

The arguments are those of containers.py.
"""

import json
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from urllib.error import HTTPError

from cluster import VOTERS, Cluster
from commands import failure, until
from hosts import isolate, run_tests
from nodes import TOOLS
from plane import Json
from shop import ANY, Shop


def voter(cluster: Cluster, name: str) -> Json:
    return cluster.plane.call("GET", f"/api/v1/namespaces/mingle/pods/{name}")


def unreadiness(cluster: Cluster, name: str) -> str:
    return failure(lambda: cluster.mingle(name, "info", "--ready", "--all-voters"))


def replaced(cluster: Cluster, before: dict[str, str]) -> list[str]:
    """Returns the voters that have a new pod."""
    return sorted(name for uid, name in cluster.ids("mingle").items() if uid not in before)


def lock(cluster: Cluster) -> None:
    cluster.mingle(cluster.node_agents()[0], "lock", "probe", "--", "/usr/bin/mingle", "version")


def add_voter(cluster: Cluster, through: str, name: str) -> None:
    def is_known() -> bool:
        address = voter(cluster, name)["status"].get("podIP")
        return f"{name} {address}:7946\n" in cluster.mingle(through, "members", "--state=alive", "--format={name} {address}")

    until(f"{through} knows {name}", is_known)
    cluster.mingle(through, "council", "add", name)


def may_evict(cluster: Cluster, name: str) -> bool:
    eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": name}}
    try:
        cluster.plane.call("POST", f"/api/v1/namespaces/mingle/pods/{name}/eviction?dryRun=All", eviction)
    except HTTPError as error:
        assert error.code == 429, error
        return False
    return True


@contextmanager
def unable_to_start(cluster: Cluster, name: str) -> Iterator[None]:
    """Puts a corrupt file on every volume. Only the voter with this name reads it."""
    files = [volume / f"{name}.services" for volume in cluster.volumes]
    for file in files:
        file.write_text("corrupt")
    yield
    for file in files:
        file.unlink()


@contextmanager
def crashing(cluster: Cluster, name: str) -> Iterator[None]:
    """Kills a voter, and keeps it from starting."""
    pod = voter(cluster, name)
    (host,) = (host for host in cluster.hosts if host.name == pod["spec"]["nodeName"])
    container = pod["status"]["containerStatuses"][0]["containerID"].removeprefix("containerd://")
    with unable_to_start(cluster, name):
        host.run("ctr", "--namespace=k8s.io", "tasks", "kill", "--signal=SIGKILL", container)
        cluster.await_available(0)
        yield


def wipe(cluster: Cluster, *names: str) -> None:
    """Replaces the pods and volumes of voters, with the command from the manual."""
    cluster.kubectl("delete", *(f"{kind}{name}" for kind in ("pvc/state-", "pod/") for name in names))
    for name in names:
        until(f"{name} has joined again", lambda: cluster.mingle(name, "info", "--ready"))


def the_council_is_founded_when_the_last_voter_has_come(cluster: Cluster) -> None:
    def founder_restarts() -> int:
        return sum(it["restartCount"] for pod in cluster.pods("mingle-founder") for it in pod["status"].get("containerStatuses", []))

    with unable_to_start(cluster, "mingle-2"):
        cluster.install("new")
        until("the founder tries again", founder_restarts)
    cluster.await_founder()
    cluster.await_rollouts()
    council = json.loads(cluster.mingle(cluster.node_agents()[0], "council", "status", "--json"))
    assert [it["name"] for it in council["voters"]] == VOTERS, council
    until("the doctor finds nothing", lambda: cluster.mingle("mingle-0", "doctor"), seconds=30)


def only_a_labelled_namespace_registers_services_that_coredns_finds(cluster: Cluster) -> None:
    shop = Shop(cluster)
    pod = shop.pods[0]
    # wget prints this line once it has resolved the name.
    blocked = failure(lambda: shop.register(pod))
    assert "Connecting to mingle-node" in blocked and "HTTP/1.1" not in blocked, blocked
    shop.admit()
    until("the token for reading is rejected", lambda: "403 Forbidden" in failure(lambda: shop.register(pod, "read")), seconds=30)
    shop.register_all()
    assert shop.resolve("+tcp") == set(shop.addresses.values())
    assert shop.request(pod, "http://web.service.mingle:8080").strip() in shop.pods
    assert shop.addresses[pod] in shop.request(pod, f"{ANY}/v1/services/web")


def a_rollout_and_a_drain_wait_for_a_voter_that_is_down(cluster: Cluster) -> None:
    before = cluster.ids("mingle")
    with crashing(cluster, "mingle-0"):
        cluster.kubectl("rollout", "restart", "statefulset/mingle")
        until("the rollout is rejected", lambda: "a voter does not vote" in cluster.kubectl("describe", "statefulset/mingle"))
        assert not may_evict(cluster, "mingle-1")
        assert not replaced(cluster, before)
        lock(cluster)
    cluster.await_rollouts()
    assert replaced(cluster, before) == VOTERS
    until("a drain may stop a voter", lambda: may_evict(cluster, "mingle-1"))


def new_tokens_replace_all_pods_and_first_a_voter_that_is_down(cluster: Cluster) -> None:
    voters, agents = cluster.ids("mingle"), cluster.ids("mingle-node")
    (cluster.manifests["new"] / "http/token").write_text(f"admin {cluster.generate_secret()}\n")
    with crashing(cluster, "mingle-2"):
        cluster.apply("new")
        until("a voter is replaced", lambda: replaced(cluster, voters))
        assert replaced(cluster, voters) == ["mingle-2"]
    cluster.await_rollouts()
    assert replaced(cluster, voters) == VOTERS
    assert agents.keys().isdisjoint(cluster.ids("mingle-node"))
    lock(cluster)


def the_policy_leaves_other_namespaces_alone(cluster: Cluster) -> None:
    def kubectl(*words: str) -> str:
        return cluster.kubectl("--namespace=shop", *words)

    probe = {"exec": {"command": ["test", "!", "-e", "/tmp/broken"]}, "periodSeconds": 1, "failureThreshold": 2}
    labels = {"app.kubernetes.io/name": "mingle"}
    template = {"metadata": {"labels": labels}, "spec": {"containers": [{"name": "it", "image": TOOLS, "readinessProbe": probe}]}}
    spec = {"podManagementPolicy": "Parallel", "selector": {"matchLabels": labels}, "template": template}
    cluster.plane.call("POST", "/apis/apps/v1/namespaces/shop/statefulsets", {"metadata": {"name": "other"}, "spec": spec})
    kubectl("rollout", "status", "statefulset/other", "--timeout=120s")
    kubectl("exec", "other-0", "--", "touch", "/tmp/broken")
    kubectl("wait", "pod/other-0", "--for=condition=Ready=false")
    kubectl("rollout", "restart", "statefulset/other")
    # Only a new pod can become ready.
    kubectl("rollout", "status", "statefulset/other", "--timeout=120s")
    kubectl("delete", "statefulset/other")


def a_voter_with_a_new_volume_is_not_ready_until_it_is_added(cluster: Cluster) -> None:
    wipe(cluster, "mingle-1")
    until("it names the fix", lambda: "mingle council add" in unreadiness(cluster, "mingle-1"))
    cluster.await_available(0)
    add_voter(cluster, "mingle-0", "mingle-1")
    cluster.await_available(3)


def the_third_voter_recovers_the_council_after_two_volumes_are_lost(cluster: Cluster) -> None:
    wipe(cluster, *VOTERS[:2])
    until("the doctor says so", lambda: "critical council_without_majority" in failure(lambda: cluster.mingle("mingle-2", "doctor")))
    cluster.mingle("mingle-2", "council", "recover", "--accept-loss")
    for name in VOTERS[:2]:
        add_voter(cluster, "mingle-2", name)
    cluster.await_available(3)
    lock(cluster)


def the_council_grows_to_five_voters_and_shrinks_again(cluster: Cluster) -> None:
    added = ["mingle-3", "mingle-4"]
    cluster.kubectl("scale", "statefulset/mingle", "--replicas=5")
    for name in added:
        add_voter(cluster, "mingle-0", name)
    cluster.await_available(5)
    for name in added:
        cluster.mingle("mingle-0", "council", "remove", name)
    cluster.kubectl("scale", "statefulset/mingle", "--replicas=3")
    until("they are gone", lambda: len(cluster.pods("mingle")) == 3)
    cluster.await_available(3)


def the_council_is_never_founded_twice(cluster: Cluster) -> None:
    # The node agents would remember the council.
    cluster.kubectl("delete", "job/mingle-founder", "daemonset/mingle-node", "--cascade=foreground")
    cluster.apply("new", "http")
    cluster.await_founder()
    founders = cluster.ids("mingle-founder")
    # So would a voter that is still stopping when the first new one starts.
    cluster.kubectl("scale", "statefulset/mingle", "--replicas=0")
    cluster.kubectl("delete", "pvc", "--all")
    cluster.apply("new", "http")
    for name in VOTERS:
        until(f"{name} has no council", lambda: "mingle council init" in unreadiness(cluster, name))
    assert cluster.ids("mingle-founder") == founders


TESTS = (
    the_council_is_founded_when_the_last_voter_has_come,
    only_a_labelled_namespace_registers_services_that_coredns_finds,
    a_rollout_and_a_drain_wait_for_a_voter_that_is_down,
    new_tokens_replace_all_pods_and_first_a_voter_that_is_down,
    the_policy_leaves_other_namespaces_alone,
    a_voter_with_a_new_volume_is_not_ready_until_it_is_added,
    the_third_voter_recovers_the_council_after_two_volumes_are_lost,
    the_council_grows_to_five_voters_and_shrinks_again,
    the_council_is_never_founded_twice,
)

if __name__ == "__main__":
    folder, source, notices, agent = map(Path, sys.argv[1:])
    isolate(folder, lambda: run_tests(Cluster(folder, notices, {"new": (source, agent)}), TESTS))
