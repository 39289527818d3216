"""Stands in for a container runtime: runs a program with the network, user, variables and volumes of its pod."""

import functools
import operator
import os
import subprocess
from pathlib import Path

from plane import Json, run

NAME_SERVER = "10.96.0.10"
# A container with this image runs a program of this machine, with only the network of its pod.
HOST_IMAGE = "host"


class Container:
    def __init__(self, pod: Json, spec: Json, images: Path, folder: Path, volumes: dict[str, Path]) -> None:
        self.spec, self.address, self.log = spec, pod["status"]["podIP"], folder / f"{spec['name']}.log"
        self.variables = {it["name"]: value(it, pod) for it in spec.get("env", [])} | {"PATH": os.environ["PATH"]}
        self.process: subprocess.Popen[bytes] | None = None
        self.enter = ["nsenter", f"--net=/run/netns/{self.address}"]
        namespace = pod["metadata"]["namespace"]
        resolver = f"nameserver {NAME_SERVER}\nsearch {namespace}.svc.cluster.local svc.cluster.local cluster.local\noptions ndots:5\n"
        if spec["image"] == HOST_IMAGE:
            settings = Path("/etc/netns", self.address)
            settings.mkdir()
            (settings / "resolv.conf").write_text(resolver)
            self.enter = ["ip", "netns", "exec", self.address]
            return
        root, context = folder / spec["name"], pod["spec"]["securityContext"]
        run("cp", "--archive", "--link", images / spec["image"].rpartition(":")[2], root)
        (root / "etc").mkdir(exist_ok=True)
        (root / "etc/resolv.conf").write_text(resolver)
        run("mount", "--bind", root, root)
        for mount in spec.get("volumeMounts", []):
            place = root / mount["mountPath"].lstrip("/")
            place.mkdir(parents=True, exist_ok=True)
            run("mount", "--bind", "--read-only" if mount.get("readOnly") else "--rw", volumes[mount["name"]], place)
        run("mount", "--options", "remount,bind,ro", root)
        self.enter += ["chroot", f"--userspec={context['runAsUser']}:{context['runAsGroup']}", "--groups=", str(root)]

    def start(self) -> None:
        words = self.spec.get("command", ["/usr/bin/mingle"]) + self.spec.get("args", [])
        with self.log.open("a") as log:
            self.process = subprocess.Popen(self.enter + words, env=self.variables, stdout=log, stderr=log)

    def runs(self) -> bool:
        return self.process is not None and self.process.poll() is None

    def execute(self, *words: str | Path, seconds: int = 60) -> str:
        """Does what `kubectl exec` does."""
        variables = (f"{name}={text}" for name, text in self.variables.items())
        return run("timeout", str(seconds), "env", "--ignore-environment", *variables, *self.enter, *words)

    def passes(self, kind: str) -> bool:
        probe = self.spec.get(kind)
        try:
            if probe and "exec" in probe:
                self.execute(*probe["exec"]["command"], seconds=probe["timeoutSeconds"])
            elif probe:
                (port,) = (it["containerPort"] for it in self.spec["ports"] if it["name"] == probe["httpGet"]["port"])
                url = f"http://{self.address}:{port}{probe['httpGet']['path']}"
                run("curl", "--silent", "--fail", "--max-time", str(probe["timeoutSeconds"]), url)
        except ChildProcessError:
            return False
        return self.runs()

    def stop(self, seconds: int) -> None:
        """Fails if the program needs longer, or if it is an agent that reports an error."""
        if self.process and self.runs():
            self.process.terminate()
            code = self.process.wait(seconds)
            assert code == 0 or self.spec["image"] == HOST_IMAGE, f"{self.log}: exit code {code} after SIGTERM"

    def kill(self) -> None:
        if self.process:
            self.process.kill()
            self.process.wait()


def value(variable: Json, pod: Json) -> str:
    if "value" in variable:
        return str(variable["value"])
    return str(functools.reduce(operator.getitem, variable["valueFrom"]["fieldRef"]["fieldPath"].split("."), pod))
