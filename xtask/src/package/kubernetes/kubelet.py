"""Stands in for the scheduler and all kubelets: runs the pods of the API server, and reports their state."""

import base64
import os
import threading
import time
from pathlib import Path

from container import Container
from network import Network
from plane import NODES, Json, Plane

TICK = 0.25


class Kubelet:
    def __init__(self, plane: Plane, images: Path) -> None:
        self.plane, self.images, self.network = plane, images, Network(plane)
        # The newest pod with each name.
        self.pods: dict[str, Pod] = {}
        # The names of the pods that are killed, and do not start.
        self.down: set[str] = set()
        threading.Thread(target=self.follow, daemon=True).start()

    def follow(self) -> None:
        seen: dict[str, Pod] = {}
        while True:
            pods = self.plane.items("/api/v1/pods")
            self.network.enforce(pods)
            listed = {it["metadata"]["uid"]: it for it in pods}
            for uid in listed.keys() - seen.keys():
                seen[uid] = self.pods[listed[uid]["metadata"]["name"]] = Pod(self, listed[uid])
            for uid, pod in seen.items():
                pod.is_deleted = uid not in listed or "deletionTimestamp" in listed[uid]["metadata"]
            time.sleep(TICK)

    def claim(self, name: str) -> Path:
        return self.plane.folder / "claims" / name


class Pod:
    def __init__(self, kubelet: Kubelet, pod: Json) -> None:
        self.kubelet, self.plane, self.pod = kubelet, kubelet.plane, pod
        self.name, self.uid = pod["metadata"]["name"], pod["metadata"]["uid"]
        self.namespace = f"/api/v1/namespaces/{pod['metadata']['namespace']}"
        self.path, self.folder = f"{self.namespace}/pods/{self.name}", self.plane.folder / "pods" / f"{self.name}-{self.uid[:8]}"
        self.is_deleted, self.is_ready, self.is_running, self.starts = False, False, False, 0
        self.containers: list[Container] = []
        threading.Thread(target=self.live, daemon=True).start()

    def live(self) -> None:
        spec = self.pod["spec"]
        self.schedule()
        address = self.kubelet.network.connect()
        self.report("Running", podIP=address, podIPs=[{"ip": address}])
        self.folder.mkdir(parents=True)
        volumes = {it["name"]: self.volume(it) for it in spec.get("volumes", [])}
        specs = spec.get("initContainers", []) + spec["containers"]
        self.containers = [Container(self.pod, it, self.kubelet.images, self.folder, volumes) for it in specs]
        has_succeeded = self.supervise()
        for container in reversed(self.containers):
            container.stop(spec["terminationGracePeriodSeconds"])
        self.is_ready = self.is_running = False
        self.report("Succeeded" if has_succeeded else "Failed")
        self.kubelet.network.disconnect(address)
        while not self.is_deleted:
            time.sleep(TICK)
        self.unless_gone("DELETE", self.path, {"gracePeriodSeconds": 0, "preconditions": {"uid": self.uid}})

    def schedule(self) -> None:
        terms = self.pod["spec"].get("affinity", {}).get("nodeAffinity", {}).get("requiredDuringSchedulingIgnoredDuringExecution")
        node = terms["nodeSelectorTerms"][0]["matchFields"][0]["values"][0] if terms else NODES[0]
        self.unless_gone("POST", f"{self.path}/binding", {"metadata": {"name": self.name, "uid": self.uid}, "target": {"name": node}})
        self.pod["spec"]["nodeName"] = node

    def supervise(self) -> bool:
        """Keeps the containers running. Returns `True` if the last one has done its job."""
        main, failures, due = self.containers[-1], 0, 0.0
        probe = main.spec.get("readinessProbe", {"periodSeconds": 1, "failureThreshold": 1})
        while not self.is_deleted:
            time.sleep(TICK)
            if self.name in self.kubelet.down:
                main.kill()
            elif main.process and main.process.poll() == 0 and self.pod["spec"]["restartPolicy"] != "Always":
                return True
            elif time.monotonic() >= due:
                if all(it.runs() or self.start(it) for it in self.containers):
                    failures = 0 if main.passes("readinessProbe") else failures + 1
                    self.set_ready(failures == 0 or (self.is_ready and failures < probe["failureThreshold"]))
                due = time.monotonic() + probe["periodSeconds"]
            self.set_ready(self.is_ready and main.runs())
        return False

    def start(self, container: Container) -> bool:
        container.start()
        self.starts += 1
        while not container.passes("startupProbe"):
            if self.is_deleted or not container.runs():
                return False
            time.sleep(TICK)
        assert "livenessProbe" not in container.spec or container.passes("livenessProbe"), f"{self.name} fails its liveness probe"
        return True

    def set_ready(self, is_ready: bool) -> None:
        state = (is_ready, self.containers[-1].runs())
        if state != (self.is_ready, self.is_running):
            self.is_ready, self.is_running = state
            self.report("Running")

    def report(self, phase: str, **more: object) -> None:
        now = time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime())
        # The admission policy compares these times, so they change only when a real kubelet changes them.
        self.pod["status"].setdefault("startTime", now)
        ready = {"type": "Ready", "status": str(self.is_ready), "lastTransitionTime": now}
        for earlier in self.pod["status"].get("conditions", []):
            if (earlier["type"], earlier["status"]) == ("Ready", ready["status"]):
                ready = earlier
        main = {"name": self.pod["spec"]["containers"][-1]["name"], "state": {"running" if self.is_running else "waiting": {}}}
        self.pod["status"] |= more | {"phase": phase, "conditions": [ready], "containerStatuses": [main]}
        self.unless_gone("PATCH", f"{self.path}/status", {"metadata": {"uid": self.uid}, "status": self.pod["status"]})

    def unless_gone(self, method: str, path: str, body: Json) -> None:
        try:
            self.plane.call(method, path, body)
        except OSError:
            if any(it["metadata"]["uid"] == self.uid for it in self.plane.items(f"{self.namespace}/pods")):
                raise

    def volume(self, volume: Json) -> Path:
        """Returns its folder, with the owners and modes that `fsGroup` gives."""
        claim, group = volume.get("persistentVolumeClaim"), self.pod["spec"]["securityContext"].get("fsGroup", 0)
        folder = self.kubelet.claim(claim["claimName"]) if claim else self.folder / f"{volume['name']}.volume"
        folder.mkdir(parents=True, exist_ok=True)
        os.chown(folder, 0, group)
        folder.chmod(0o2777 if "emptyDir" in volume else 0o2775)
        for source in volume.get("projected", {}).get("sources", []):
            ((kind, wanted),) = source.items()
            data = self.plane.call("GET", f"{self.namespace}/{kind.lower()}s/{wanted['name']}")["data"]
            for item in wanted.get("items") or [{"key": key, "path": key} for key in data]:
                file, text = folder / "..data" / item["path"], data[item["key"]]
                file.parent.mkdir(exist_ok=True)
                (folder / item["path"]).symlink_to(file.relative_to(folder))
                file.write_bytes(base64.b64decode(text) if kind == "secret" else text.encode())
                file.chmod(volume["projected"]["defaultMode"])
        return folder
