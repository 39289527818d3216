"""Starts the real control plane of Kubernetes, without any node."""

import json
import secrets
import ssl
import subprocess
import time
import urllib.request
from collections.abc import Callable
from pathlib import Path
from typing import Any

Json = dict[str, Any]

ADDRESS = "10.88.0.1"
SERVER = f"https://{ADDRESS}:6443"
NODES = ("node-1", "node-2")


def run(*words: str | Path, text: str | None = None) -> str:
    done = subprocess.run(words, input=text, capture_output=True, text=True, timeout=300)
    if done.returncode != 0:
        raise ChildProcessError(f"{' '.join(map(str, words))}: {done.stderr}{done.stdout}")
    return done.stdout


def until(what: str, holds: Callable[[], object], seconds: int = 120) -> None:
    """Waits for a true result. A command or a request that fails counts as false."""
    end = time.monotonic() + seconds
    while True:
        try:
            if last := holds():
                return
        except OSError as error:
            last = error
        if time.monotonic() > end:
            raise AssertionError(f"not within {seconds} s: {what}; the last result was {last}")
        time.sleep(0.5)


class Plane:
    """Its programs end with the process namespace of the caller."""

    def __init__(self, folder: Path) -> None:
        self.folder, self.config, self.token = folder, folder / "kubeconfig", secrets.token_hex()
        key, certificate, tokens = folder / "key.pem", folder / "cert.pem", folder / "tokens.csv"
        run("ip", "link", "set", "lo", "up")
        run("ip", "address", "add", ADDRESS, "dev", "lo")
        names = ("-subj", "/CN=plane", "-addext", f"subjectAltName=IP:{ADDRESS}")
        run("openssl", "req", "-x509", "-newkey", "rsa:2048", "-noenc", *names, "-keyout", key, "-out", certificate)
        tokens.write_text(f"{self.token},admin,admin,system:masters\n")
        self.tls = ssl.create_default_context(cafile=certificate)
        self.kubectl("config", "set-cluster", "it", f"--server={SERVER}", f"--certificate-authority={certificate}")
        self.kubectl("config", "set-credentials", "it", f"--token={self.token}")
        self.kubectl("config", "set-context", "it", "--cluster=it", "--user=it", "--namespace=mingle")
        self.kubectl("config", "use-context", "it")
        self.start("etcd", f"--data-dir={folder}/etcd")
        self.start(
            "kube-apiserver",
            "--etcd-servers=http://127.0.0.1:2379",
            f"--bind-address={ADDRESS}",
            f"--advertise-address={ADDRESS}",
            f"--tls-cert-file={certificate}",
            f"--tls-private-key-file={key}",
            f"--token-auth-file={tokens}",
            "--authorization-mode=RBAC",
            f"--service-account-issuer={SERVER}",
            f"--service-account-key-file={key}",
            f"--service-account-signing-key-file={key}",
            "--service-cluster-ip-range=10.96.0.0/16",
            # No kubelet reports that its node is ready.
            "--disable-admission-plugins=TaintNodesByCondition",
        )
        until("the API server is ready", lambda: self.kubectl("get", "--raw", "/readyz"))
        for node in NODES:
            self.call("POST", "/api/v1/nodes", {"metadata": {"name": node, "labels": {"kubernetes.io/os": "linux"}}})
            self.call("PATCH", f"/api/v1/nodes/{node}/status", {"status": {"addresses": [{"type": "InternalIP", "address": ADDRESS}]}})
        self.start(
            "kube-controller-manager",
            f"--kubeconfig={self.config}",
            "--use-service-account-credentials",
            f"--service-account-private-key-file={key}",
            "--controllers=*,-node-lifecycle-controller",
            "--leader-elect=false",
            "--secure-port=0",
        )
        # All pods share this one, so to a Service they are all on the first node.
        self.start(
            "kube-proxy",
            f"--kubeconfig={self.config}",
            f"--hostname-override={NODES[0]}",
            "--proxy-mode=nftables",
            # The defaults would change settings of the whole machine.
            "--conntrack-max-per-core=0",
            "--conntrack-tcp-timeout-established=0",
            "--conntrack-tcp-timeout-close-wait=0",
            "--oom-score-adj=0",
        )

    def start(self, program: str, *arguments: str) -> None:
        with (self.folder / f"{program}.log").open("w") as log:
            subprocess.Popen([program, *arguments], stdout=log, stderr=log)

    def kubectl(self, *words: str | Path, text: str | None = None) -> str:
        return run("kubectl", f"--kubeconfig={self.config}", f"--cache-dir={self.folder}/cache", *words, text=text)

    def call(self, method: str, path: str, body: Json | None = None) -> Json:
        kind = "application/merge-patch+json" if method == "PATCH" else "application/json"
        headers = {"Authorization": f"Bearer {self.token}", "Content-Type": kind}
        data = None if body is None else json.dumps(body).encode()
        request = urllib.request.Request(SERVER + path, data, headers, method=method)
        with urllib.request.urlopen(request, context=self.tls, timeout=30) as answer:
            result: Json = json.load(answer)
            return result

    def items(self, path: str) -> list[Json]:
        return list(self.call("GET", path)["items"])
