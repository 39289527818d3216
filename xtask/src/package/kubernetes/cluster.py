"""Applies the manifests to a real control plane, and takes real agents through failures and rollouts.

usage: cluster.py MANIFESTS RELEASED IMAGES FOLDER

RELEASED has the manifests of the last release, and IMAGES a folder with the files of each image, named like its tag.
FOLDER gets the logs. Run it as root, in new network, mount and process namespaces.
"""

import json
import os
import shutil
import sys
import threading
import traceback
from pathlib import Path
from urllib.error import HTTPError

from container import HOST_IMAGE, NAME_SERVER, Container
from kubelet import Kubelet
from plane import NODES, Json, Plane, run, until

VOTERS = ["mingle-0", "mingle-1", "mingle-2"]
OFFER = {"name": "web", "port": 8080, "checks": [{"http": "/", "remove_after": "1m"}]}


class Cluster:
    def __init__(self, manifests: Path, images: Path, folder: Path) -> None:
        self.plane = Plane(folder)
        self.kubelet, self.kubectl = Kubelet(self.plane, images), self.plane.kubectl
        self.manifests = shutil.copytree(manifests, folder / "manifests")
        self.keygen = (max(images.iterdir()) / "usr/bin/mingle", "keygen")
        self.renew_tokens()
        (self.manifests / "agents/keys.json").write_text(json.dumps([run(*self.keygen).strip()]))

    def renew_tokens(self) -> None:
        self.tokens = {scope: run(*self.keygen).strip() for scope in ("admin", "write", "read")}
        (self.manifests / "http/token").write_text("".join(f"{scope} {token}\n" for scope, token in self.tokens.items()))

    def apply(self, folder: Path) -> None:
        self.kubectl("apply", "--warnings-as-errors", "--kustomize", folder)

    def start(self, namespace: str, name: str, *command: str | Path) -> Container:
        """Runs a program of this machine as a pod, instead of an earlier one with that name."""
        self.kubectl("delete", "pod", name, "--namespace", namespace, "--ignore-not-found")
        spec = {"containers": [{"name": name, "image": HOST_IMAGE, "command": list(map(str, command))}], "automountServiceAccountToken": False}
        pod = {"metadata": {"name": name, "labels": {"app": name}}, "spec": spec}
        until(f"{name} is admitted", lambda: self.plane.call("POST", f"/api/v1/namespaces/{namespace}/pods", pod))
        self.kubectl("wait", f"pod/{name}", "--namespace", namespace, "--for=condition=Ready")
        return self.kubelet.pods[name].containers[-1]

    def start_coredns(self, more: str = "") -> None:
        settings = self.plane.folder / "Corefile"
        settings.write_text(f".:53 {{\nkubernetes cluster.local {{\nkubeconfig {self.plane.config} it\n}}\n}}\n{more}")
        self.start("kube-system", "coredns", "coredns", "-conf", settings)

    def mingle(self, pod: str, *words: str) -> str:
        return self.kubelet.pods[pod].containers[-1].execute("/usr/bin/mingle", *words)

    def status(self, thing: str) -> Json:
        return dict(json.loads(self.kubectl("get", thing, "--output=json"))["status"])

    def await_available(self, count: int) -> None:
        until(f"{count} voters are available", lambda: self.status("statefulset/mingle").get("availableReplicas") == count)

    def await_rollout(self, thing: str) -> None:
        self.kubectl("rollout", "status", thing, "--timeout=240s")

    def await_founder(self) -> None:
        self.kubectl("wait", "job/mingle-founder", "--for=condition=Complete", "--timeout=120s")

    def await_joined(self, name: str) -> None:
        until(f"{name} is in the cluster", lambda: name in self.kubelet.pods and self.kubelet.pods[name].starts and self.mingle(name, "info", "--ready"))

    def add_voter(self, through: str, name: str) -> None:
        until(f"{through} knows {name}", lambda: self.kubelet.pods[name].containers[-1].address in self.mingle(through, "members", "--state", "alive"))
        self.mingle(through, "council", "add", name)

    def lock(self, pod: str) -> None:
        self.mingle(pod, "lock", "probe", "--", "/usr/bin/mingle", "version")

    def runs(self) -> list[str]:
        return [self.kubelet.pods[name].uid for name in VOTERS]

    def node_agent(self) -> str:
        return [name for name in self.kubelet.pods if name.startswith("mingle-node-")][-1]

    def may_evict(self, name: str) -> bool:
        eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": name}}
        try:
            self.plane.call("POST", f"/api/v1/namespaces/mingle/pods/{name}/eviction?dryRun=All", eviction)
        except HTTPError as error:
            assert error.code == 429, error
            return False
        return True

    def begin_a_rollout_without_a_voter(self) -> None:
        self.kubelet.down.add("mingle-0")
        self.await_available(0)
        self.kubectl("rollout", "restart", "statefulset/mingle")
        until("the rollout is refused", lambda: "a voter does not vote" in self.kubectl("describe", "statefulset/mingle"))

    def wipe(self, *names: str) -> None:
        """Kills voters at once, and replaces them and their volumes."""
        self.kubelet.down.update(names)
        for name in names:
            old = self.kubelet.pods[name]
            until(f"{name} is down", lambda: not old.containers[-1].runs())
            shutil.rmtree(self.kubelet.claim(f"state-{name}"))
            self.kubectl("delete", f"pvc/state-{name}", f"pod/{name}")
            until(f"{name} is replaced", lambda: self.kubelet.pods[name] is not old)
        self.kubelet.down.clear()
        for name in names:
            self.await_joined(name)


def refusal(cluster: Cluster, pod: str, *words: str) -> str:
    try:
        answer = cluster.mingle(pod, *words)
    except ChildProcessError as error:
        return str(error)
    raise AssertionError(f"{words} succeeded in {pod}: {answer}")


def the_council_is_founded_when_the_last_voter_has_come(cluster: Cluster) -> None:
    cluster.kubelet.down.add("mingle-2")
    cluster.apply(cluster.manifests / "nodes")
    until("the founder tries again", lambda: any(it.starts > 3 for name, it in list(cluster.kubelet.pods.items()) if "founder" in name))
    cluster.kubelet.down.clear()
    cluster.await_founder()
    cluster.await_available(3)
    cluster.await_rollout("daemonset/mingle-node")
    council = json.loads(cluster.mingle(cluster.node_agent(), "council", "status", "--json"))
    assert [it["name"] for it in council["voters"]] == VOTERS, council
    until("the doctor finds nothing", lambda: cluster.mingle("mingle-0", "doctor"), seconds=30)


def an_application_offers_a_service_that_coredns_finds(cluster: Cluster) -> None:
    cluster.kubectl("create", "namespace", "shop")
    shop = cluster.start("shop", "shop", sys.executable, "-m", "http.server", "8080")

    def offer(scope: str) -> str:
        words = ["curl", "--silent", "--show-error", "--max-time", "3", "--output", "/dev/null", "--write-out", "%{http_code}"]
        words += ["--oauth2-bearer", cluster.tokens[scope], "--json", json.dumps(OFFER | {"address": shop.address})]
        try:
            return shop.execute(*words, "http://mingle-node.mingle.svc:7374/v1/offers")
        except ChildProcessError as error:
            return str(error)

    assert shop.execute("getent", "hosts", "mingle-node.mingle.svc")
    assert "(28) Connection timed out" in offer("write"), "a namespace without the label reaches the agent"
    cluster.kubectl("label", "namespace", "shop", "uses-mingle=true")
    until("the token for reading is refused", lambda: offer("read") == "403")
    assert offer("write") == "200"
    address = cluster.kubectl("get", "service", "mingle-dns", "--output=jsonpath={.spec.clusterIP}")
    cluster.start_coredns(f"mingle:53 {{\n    forward . {address}\n}}\n")
    for transport in ("+notcp", "+tcp"):
        until("DNS has the instance", lambda: shop.execute("dig", "+short", transport, "web.service.mingle").strip() == shop.address)
    assert shop.address in shop.execute("getent", "hosts", "web.service.mingle")
    assert NODES[0] in cluster.mingle("mingle-0", "services", "web")


def a_rollout_and_a_drain_wait_for_a_voter_that_is_down(cluster: Cluster) -> None:
    before, failures, is_over = cluster.runs(), [], threading.Event()

    def lock() -> None:
        while not is_over.wait(1):
            try:
                cluster.lock(cluster.node_agent())
            except ChildProcessError as error:
                failures.append(error)

    locker = threading.Thread(target=lock)
    locker.start()
    cluster.begin_a_rollout_without_a_voter()
    assert not cluster.may_evict("mingle-1") and cluster.runs() == before
    cluster.kubelet.down.clear()
    cluster.await_rollout("statefulset/mingle")
    is_over.set()
    locker.join()
    assert not set(cluster.runs()) & set(before) and not failures, failures
    until("a drain may stop a voter", lambda: cluster.may_evict("mingle-1"))


def a_rollout_replaces_a_voter_that_is_down_itself(cluster: Cluster) -> None:
    before = cluster.runs()
    cluster.kubelet.down.add("mingle-2")
    cluster.await_available(0)
    cluster.kubectl("rollout", "restart", "statefulset/mingle")
    until("it is replaced", lambda: cluster.runs() != before)
    assert cluster.runs()[:2] == before[:2]
    cluster.kubelet.down.clear()
    cluster.await_rollout("statefulset/mingle")


def undoing_a_rollout_replaces_a_voter_that_runs_but_does_not_vote(cluster: Cluster) -> None:
    before = cluster.runs()
    cluster.kubectl("set", "env", "statefulset/mingle", "MINGLE_STATE=/var/lib/mingle/empty")
    until("the new pod runs", lambda: cluster.runs() != before and cluster.kubelet.pods["mingle-2"].is_running)
    until("it does not vote", lambda: "mingle council add" in refusal(cluster, "mingle-2", "info", "--ready", "--all-voters"))
    cluster.await_available(0)
    cluster.kubectl("rollout", "undo", "statefulset/mingle")
    cluster.await_rollout("statefulset/mingle")
    cluster.await_available(3)
    assert cluster.runs()[:2] == before[:2]


def the_policy_leaves_other_namespaces_alone(cluster: Cluster) -> None:
    cluster.kubectl("create", "namespace", "other")
    switch = cluster.plane.folder / "is-ready"
    switch.touch()
    probe = {"exec": {"command": ["test", "-e", str(switch)]}, "periodSeconds": 1, "failureThreshold": 3}
    container = {"name": "it", "image": HOST_IMAGE, "command": ["sleep", "infinity"], "readinessProbe": probe}
    labels = {"app.kubernetes.io/name": "mingle"}
    template = {"metadata": {"labels": labels}, "spec": {"containers": [container], "automountServiceAccountToken": False}}
    spec = {"podManagementPolicy": "Parallel", "selector": {"matchLabels": labels}, "template": template}
    cluster.plane.call("POST", "/apis/apps/v1/namespaces/other/statefulsets", {"metadata": {"name": "other"}, "spec": spec})
    until("its pod is ready", lambda: "other-0" in cluster.kubelet.pods and cluster.kubelet.pods["other-0"].is_ready)
    old = cluster.kubelet.pods["other-0"]
    switch.unlink()
    cluster.kubectl("--namespace=other", "wait", "pod/other-0", "--for=condition=Ready=false")
    cluster.kubectl("--namespace=other", "rollout", "restart", "statefulset/other")
    until("its pod is replaced", lambda: old.is_deleted)


def new_tokens_come_with_new_pods(cluster: Cluster) -> None:
    before, agent = cluster.runs(), cluster.node_agent()
    cluster.renew_tokens()
    cluster.apply(cluster.manifests / "nodes")
    for thing in ("statefulset/mingle", "daemonset/mingle-node"):
        cluster.await_rollout(thing)
    assert not set(cluster.runs()) & set(before) and cluster.node_agent() != agent
    cluster.lock(cluster.node_agent())


def a_voter_with_a_new_volume_is_not_ready_until_it_is_added(cluster: Cluster) -> None:
    cluster.wipe("mingle-1")
    until("it names the remedy", lambda: "mingle council add" in refusal(cluster, "mingle-1", "info", "--ready", "--all-voters"))
    assert not cluster.kubelet.pods["mingle-1"].is_ready
    cluster.add_voter("mingle-0", "mingle-1")
    cluster.await_available(3)


def the_third_voter_recovers_the_council_after_two_volumes_are_lost(cluster: Cluster) -> None:
    cluster.wipe(*VOTERS[:2])
    until("the doctor says so", lambda: "critical council_without_majority" in refusal(cluster, "mingle-2", "doctor"))
    cluster.mingle("mingle-2", "council", "recover", "--accept-loss")
    for name in VOTERS[:2]:
        cluster.add_voter("mingle-2", name)
    cluster.await_available(3)
    cluster.lock(cluster.node_agent())


def the_council_grows_to_five_voters_and_shrinks_again(cluster: Cluster) -> None:
    added = ["mingle-3", "mingle-4"]
    cluster.kubectl("scale", "statefulset/mingle", "--replicas=5")
    for name in added:
        cluster.await_joined(name)
        cluster.add_voter("mingle-0", name)
    cluster.await_available(5)
    for name in added:
        cluster.mingle("mingle-0", "council", "remove", name)
    cluster.kubectl("scale", "statefulset/mingle", "--replicas=3")
    until("they are gone", lambda: cluster.status("statefulset/mingle")["replicas"] == 3)
    cluster.await_available(3)


def the_council_is_never_founded_twice(cluster: Cluster) -> None:
    cluster.kubectl("delete", "job/mingle-founder")
    cluster.apply(cluster.manifests / "http")
    cluster.await_founder()
    cluster.mingle("mingle-0", "council", "status")

    cluster.kubectl("delete", "daemonset/mingle-node", "--cascade=foreground")
    founders = sum("founder" in name for name in list(cluster.kubelet.pods))
    cluster.wipe(*VOTERS)
    cluster.apply(cluster.manifests / "http")
    for name in VOTERS:
        assert "mingle council init" in refusal(cluster, name, "info", "--ready", "--all-voters")
    assert founders == sum("founder" in name for name in list(cluster.kubelet.pods))


def the_manifests_replace_those_of_the_last_release(cluster: Cluster, released: Path) -> None:
    cluster.kubectl("delete", "--kustomize", cluster.manifests / "agents")
    shutil.rmtree(cluster.kubelet.claim(""))
    old = shutil.copytree(released / "agents", cluster.plane.folder / "released")
    shutil.copy(cluster.manifests / "agents/keys.json", old)
    cluster.apply(old)
    cluster.await_available(3)
    version = cluster.mingle("mingle-0", "--version")
    cluster.mingle("mingle-0", "kv", "put", "kept", "yes")
    # As the manual says, the founder keeps its image, because a Job cannot be changed.
    new = cluster.manifests / "agents/kustomization.yaml"
    entry = "  - name: mingle-founder\n"
    new.write_text(new.read_text().partition(entry)[0] + entry + (old / new.name).read_text().partition(entry)[2])
    cluster.apply(new.parent)
    cluster.await_founder()
    cluster.await_rollout("statefulset/mingle")
    for name in VOTERS:
        assert cluster.mingle(name, "--version") != version
        assert cluster.mingle(name, "kv", "get", "kept").strip() == "yes"
        cluster.lock(name)


def without_the_policy_a_rollout_stops_a_second_voter(cluster: Cluster) -> None:
    """The policy has been deleted and created again by now, and must still work."""
    before = cluster.runs()
    cluster.begin_a_rollout_without_a_voter()
    assert cluster.runs() == before
    cluster.kubectl("delete", "validatingadmissionpolicybinding/mingle-rollouts")
    until("it is replaced", lambda: cluster.runs() != before)


def main() -> None:
    manifests, released, images, folder = map(Path, sys.argv[1:])
    threading.excepthook = lambda failure: abort(failure.exc_value)
    # `ip netns` keeps its files in these.
    for place in ("/run", "/etc/netns"):
        run("mount", "--mkdir", "--types", "tmpfs", "tmpfs", place)
    cluster = Cluster(manifests, images, folder)
    ports = [{"name": it.lower(), "port": 53, "protocol": it} for it in ("UDP", "TCP")]
    service = {"metadata": {"name": "kube-dns"}, "spec": {"clusterIP": NAME_SERVER, "selector": {"app": "coredns"}, "ports": ports}}
    cluster.start_coredns()
    cluster.plane.call("POST", "/api/v1/namespaces/kube-system/services", service)
    for test in (
        the_council_is_founded_when_the_last_voter_has_come,
        an_application_offers_a_service_that_coredns_finds,
        a_rollout_and_a_drain_wait_for_a_voter_that_is_down,
        a_rollout_replaces_a_voter_that_is_down_itself,
        undoing_a_rollout_replaces_a_voter_that_runs_but_does_not_vote,
        the_policy_leaves_other_namespaces_alone,
        new_tokens_come_with_new_pods,
        a_voter_with_a_new_volume_is_not_ready_until_it_is_added,
        the_third_voter_recovers_the_council_after_two_volumes_are_lost,
        the_council_grows_to_five_voters_and_shrinks_again,
        the_council_is_never_founded_twice,
    ):
        print(test.__name__.replace("_", " "), flush=True)
        test(cluster)
    print("an upgrade, and a rollout without the policy", flush=True)
    the_manifests_replace_those_of_the_last_release(cluster, released)
    without_the_policy_a_rollout_stops_a_second_voter(cluster)


def abort(error: BaseException | None) -> None:
    """Ends all threads at once, because the others would only run into their deadlines."""
    traceback.print_exception(error)
    os._exit(1)


try:
    main()
except Exception as failure:
    abort(failure)
