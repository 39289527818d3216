"""Starts the control plane of Kubernetes."""

import json
import secrets
import ssl
import urllib.request
from pathlib import Path
from typing import Any

from commands import Word, run, start, until
from hosts import ADDRESS

Json = dict[str, Any]

SERVER = f"https://{ADDRESS}:6443"
SERVICES = "10.96.0.0/16"


class Plane:
    def __init__(self, folder: Path) -> None:
        self.folder, self.config, self.token = folder, folder / "kubeconfig", secrets.token_hex()
        key, certificate, tokens = folder / "key.pem", folder / "cert.pem", folder / "tokens.csv"
        names = ("-subj", "/CN=plane", "-addext", f"subjectAltName=IP:{ADDRESS},IP:10.96.0.1")
        run("openssl", "req", "-x509", "-newkey", "rsa:2048", "-noenc", *names, "-keyout", key, "-out", certificate)
        tokens.write_text(f"{self.token},admin,admin,system:masters\n")
        self.tls = ssl.create_default_context(cafile=certificate)
        self.kubectl("config", "set-cluster", "it", f"--server={SERVER}", f"--certificate-authority={certificate}")
        self.kubectl("config", "set-credentials", "it", f"--token={self.token}")
        self.kubectl("config", "set-context", "it", "--cluster=it", "--user=it", "--namespace=mingle")
        self.kubectl("config", "use-context", "it")
        self.start("etcd", "--data-dir=/run/etcd")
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
            f"--service-cluster-ip-range={SERVICES}",
            "--kubelet-preferred-address-types=InternalIP",
        )
        until("the API server is ready", lambda: self.kubectl("get", "--raw", "/readyz"))
        alone = (f"--kubeconfig={self.config}", "--leader-elect=false", "--secure-port=0")
        # The scheduler can miss that a volume has become available, and would try again only after five minutes.
        self.start("kube-scheduler", *alone, "--pod-max-in-unschedulable-pods-duration=1s")
        self.start(
            "kube-controller-manager",
            *alone,
            # The admission policy recognises the StatefulSet controller by its service account.
            "--use-service-account-credentials",
            f"--service-account-private-key-file={key}",
            f"--root-ca-file={certificate}",
            "--flex-volume-plugin-dir=/run/flex",
        )

    def start(self, program: str, *arguments: str) -> None:
        start(self.folder / f"{program}.log", program, *arguments)

    def command(self, *words: Word) -> list[Word]:
        return ["kubectl", f"--kubeconfig={self.config}", *words]

    def kubectl(self, *words: Word, text: str = "") -> str:
        return run(*self.command(*words), text=text)

    def call(self, method: str, path: str, body: Json | None = None) -> Json:
        headers = {"Authorization": f"Bearer {self.token}", "Content-Type": "application/json"}
        data = None if body is None else json.dumps(body).encode()
        request = urllib.request.Request(SERVER + path, data, headers, method=method)
        with urllib.request.urlopen(request, context=self.tls, timeout=30) as answer:
            result: Json = json.load(answer)
            return result

    def items(self, path: str) -> list[Json]:
        return list(self.call("GET", path)["items"])
