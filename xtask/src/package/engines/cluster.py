"""Starts Kubernetes with three nodes, and installs mingle there as the manual describes."""

import json
import os
import re
import shutil
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from pathlib import Path

import images
from commands import run, until
from hosts import Host
from nodes import TOOLS, start_node
from plane import Json, Plane
from policies import Policies

IMAGE = "registry.example.org/mingle"
VOTERS = ["mingle-0", "mingle-1", "mingle-2"]
WORKLOADS = ("statefulset/mingle", "daemonset/mingle-node")


class Cluster:
    def __init__(self, folder: Path, notices: Path, versions: dict[str, tuple[Path, Path]]) -> None:
        """`versions` has the source and the agent for each tag of the image. One tag must be `new`."""
        self.folder, self.agent = folder, versions["new"][1]
        self.hosts = [Host(number, folder) for number in (1, 2, 3)]
        with ThreadPoolExecutor() as pool:
            archive = pool.submit(self.build_images, notices, versions)
            self.plane = Plane(folder)
            list(pool.map(lambda host: start_node(host, self.hosts, self.plane, archive.result()), self.hosts))
        self.kubectl = self.plane.kubectl
        threading.Thread(target=self.follow_pods, daemon=True).start()
        until("the nodes are ready", lambda: self.kubectl("wait", "--for=condition=Ready", *(f"node/{it.name}" for it in self.hosts)))
        self.volumes = [folder / f"disks/volume-{number}" for number in range(16)]
        self.add_volumes()
        self.manifests = {tag: self.copy_manifests(source, tag) for tag, (source, _) in versions.items()}
        key = json.dumps([self.generate_secret()])
        self.tokens = {scope: self.generate_secret() for scope in ("admin", "write", "read")}
        for manifests in self.manifests.values():
            (manifests / "agents/keys.json").write_text(key)
            (manifests / "http/token").write_text("".join(f"{scope} {token}\n" for scope, token in self.tokens.items()))

    def build_images(self, notices: Path, versions: dict[str, tuple[Path, Path]]) -> Path:
        """Returns an archive with all images."""
        host, place = self.hosts[0], self.folder / "disks/images"
        for tag, (source, agent) in versions.items():
            context = images.prepare(source, agent, notices, place / tag)
            host.shell(context, f"podman build --format docker -f {images.CONTAINERFILE} -t {IMAGE}:{tag} .")
        programs = place / "tools/bin"
        programs.mkdir(parents=True)
        for program in ("busybox", "catatonit", "coredns"):
            shutil.copy(shutil.which(program) or program, programs)
        for applet in set(run("busybox", "--list").split()) - {"busybox"}:
            (programs / applet).symlink_to("busybox")
        (programs.parent / "Containerfile").write_text(f'FROM {IMAGE}:new\nCOPY bin /bin\nENTRYPOINT ["/bin/catatonit", "-P"]\nCMD []\n')
        host.shell(programs.parent, f"podman build --format docker -t {TOOLS} .")
        host.run("podman", "save", "--multi-image-archive", "--output", place / "all.tar", TOOLS, *(f"{IMAGE}:{tag}" for tag in versions))
        return place / "all.tar"

    def copy_manifests(self, source: Path, tag: str) -> Path:
        copy = self.folder / f"manifests-{tag}"
        shutil.copytree(source / "deploy/kubernetes", copy)
        for layer in ("agents", "nodes"):
            edit(copy / layer / "kustomization.yaml", r"newTag: .*", f"newTag: {tag}")
        # Without the pauses, a rollout is both quicker and harder on the agents.
        edit(copy / "nodes/daemonset.yaml", r"minReadySeconds: .*", "minReadySeconds: 0")
        return copy

    def follow_pods(self) -> None:
        """Enforces the network policies, and keeps the logs that a kubelet deletes with their pods."""
        policies, logs = Policies(self.plane, self.hosts), self.folder / "pods"
        logs.mkdir()
        while True:
            policies.enforce()
            for host in self.hosts:
                # A log may disappear at any moment.
                with suppress(FileNotFoundError):
                    for log in (host.disk / "var/log/pods").glob("*/*/*.log"):
                        with suppress(FileExistsError):
                            os.link(log, logs / "_".join(log.parts[-3:]))
            time.sleep(0.5)

    def generate_secret(self) -> str:
        return run(self.agent, "keygen").strip()

    def add_volumes(self) -> None:
        """Adds volumes that are like new network disks: owned by root, with `lost+found`, and usable on any node."""
        default = {"name": "disks", "annotations": {"storageclass.kubernetes.io/is-default-class": "true"}}
        disks = {"metadata": default, "provisioner": "kubernetes.io/no-provisioner", "volumeBindingMode": "WaitForFirstConsumer"}
        self.plane.call("POST", "/apis/storage.k8s.io/v1/storageclasses", disks)
        anywhere = {"nodeSelectorTerms": [{"matchExpressions": [{"key": "kubernetes.io/os", "operator": "Exists"}]}]}
        spec = {"storageClassName": "disks", "capacity": {"storage": "1Gi"}, "accessModes": ["ReadWriteOnce"]}
        for path in self.volumes:
            (path / "lost+found").mkdir(mode=0o700, parents=True)
            place = {"local": {"path": str(path)}, "nodeAffinity": {"required": anywhere}}
            self.plane.call("POST", "/api/v1/persistentvolumes", {"metadata": {"name": path.name}, "spec": {**spec, **place}})
        self.kubectl("wait", "persistentvolumes", "--all", "--for=jsonpath={.status.phase}=Available", "--timeout=120s")

    def apply(self, tag: str, layer: str = "nodes") -> None:
        self.kubectl("apply", "--warnings-as-errors", "--kustomize", self.manifests[tag] / layer)

    def install(self, tag: str) -> None:
        """Applies the manifests, and starts CoreDNS with their stub domain."""
        self.apply(tag)
        address = self.kubectl("get", "service", "mingle-dns", "--output=jsonpath={.spec.clusterIP}")
        settings = f".:53 {{\nerrors\nkubernetes cluster.local\n}}\nmingle:53 {{\nerrors\nforward . {address}\n}}\n"
        self.kubectl("--namespace=kube-system", "create", "configmap", "coredns", f"--from-literal=Corefile={settings}")
        self.kubectl("--namespace=kube-system", "create", "--filename", Path(__file__).with_name("coredns.yaml"))

    def pods(self, name: str) -> list[Json]:
        """Returns the pods of a workload."""
        return self.plane.items(f"/api/v1/namespaces/mingle/pods?labelSelector=app.kubernetes.io/name%3D{name}")

    def ids(self, name: str) -> dict[str, str]:
        """Returns the name of each pod of a workload by its ID, which changes when the pod is replaced."""
        return {pod["metadata"]["uid"]: pod["metadata"]["name"] for pod in self.pods(name)}

    def node_agents(self) -> list[str]:
        return list(self.ids("mingle-node").values())

    def mingle(self, pod: str, *words: str) -> str:
        return self.kubectl("exec", pod, "--container=mingle", "--", "/usr/bin/mingle", *words)

    def await_available(self, count: int) -> None:
        path = "/apis/apps/v1/namespaces/mingle/statefulsets/mingle"
        until(f"{count} voters are available", lambda: self.plane.call("GET", path)["status"].get("availableReplicas") == count)

    def await_rollouts(self) -> None:
        for workload in WORKLOADS:
            self.kubectl("rollout", "status", workload, "--timeout=240s")

    def await_founder(self) -> None:
        self.kubectl("wait", "job/mingle-founder", "--for=condition=Complete", "--timeout=120s")


def edit(file: Path, pattern: str, replacement: str) -> None:
    text, count = re.subn(pattern, replacement, file.read_text())
    assert count > 0, f"{file} does not contain {pattern}"
    file.write_text(text)
