"""Runs the application of the manual on each node."""

import json
import subprocess

from cluster import Cluster
from commands import run, start, until
from nodes import TOOLS

LOCAL, ANY = "http://mingle-node.mingle.svc:7374", "http://mingle-any.mingle.svc:7374"


class Shop:
    def __init__(self, cluster: Cluster) -> None:
        self.cluster, self.pods = cluster, [f"shop-{host.number}" for host in cluster.hosts]
        cluster.kubectl("create", "namespace", "shop")
        self.kubectl("create", "secret", "generic", "mingle-token", f"--from-literal=token={cluster.tokens['write']}")
        until("the namespace accepts pods", lambda: self.kubectl("get", "serviceaccount", "default"))
        variables = {"MINGLE_HTTP": f"{LOCAL},{ANY}", "MINGLE_HTTP_INSECURE": "true", "MINGLE_HTTP_TOKEN_FILE": "/token/token"}
        container = {
            "name": "shop",
            "image": TOOLS,
            "command": ["sh", "-c", "hostname > /tmp/index.html; exec httpd -f -p 8080 -h /tmp"],
            "env": [{"name": name, "value": value} for name, value in variables.items()],
            "volumeMounts": [{"name": "token", "mountPath": "/token"}],
            "resources": {"requests": {"cpu": "100m"}},
        }
        token = {"name": "token", "secret": {"secretName": "mingle-token", "defaultMode": 0o440}}
        for name, host in zip(self.pods, cluster.hosts):
            spec = {"nodeName": host.name, "containers": [container], "volumes": [token], "securityContext": {"fsGroup": 65532}}
            cluster.plane.call("POST", "/api/v1/namespaces/shop/pods", {"metadata": {"name": name}, "spec": spec})
        self.kubectl("wait", "pods", "--all", "--for=condition=Ready", "--timeout=120s")
        self.addresses = {it["metadata"]["name"]: it["status"]["podIP"] for it in cluster.plane.items("/api/v1/namespaces/shop/pods")}
        self.name_server = cluster.plane.call("GET", "/api/v1/namespaces/kube-system/pods/coredns")["status"]["podIP"]

    def kubectl(self, *words: str) -> str:
        return self.cluster.kubectl("--namespace=shop", *words)

    def admit(self) -> None:
        self.cluster.kubectl("label", "namespace", "shop", "uses-mingle=true")

    def request(self, pod: str, url: str, *options: str, scope: str = "write") -> str:
        token = f"--header=Authorization: Bearer {self.cluster.tokens[scope]}"
        return self.kubectl("exec", pod, "--", "timeout", "3", "wget", "-O-", token, *options, url)

    def register(self, pod: str, scope: str = "write") -> str:
        check = {"http": "/", "remove_after": "1m"}
        service = json.dumps({"name": "web", "id": pod, "address": self.addresses[pod], "port": 8080, "checks": [check]})
        return self.request(pod, f"{LOCAL}/v1/offers", "--header=Content-Type: application/json", f"--post-data={service}", scope=scope)

    def register_all(self) -> None:
        for pod in self.pods:
            until(f"{pod} has registered", lambda: self.register(pod), seconds=30)
        until("DNS has all instances", lambda: self.resolve() == set(self.addresses.values()), seconds=30)

    def resolve(self, transport: str = "+notcp") -> set[str]:
        """Returns the addresses that CoreDNS gives within the usual timeout of a resolver, without a retry."""
        return set(run("dig", "+short", "+tries=1", "+time=5", transport, f"@{self.name_server}", "web.service.mingle").split())


class Program:
    """A program in a pod of the application."""

    def __init__(self, shop: Shop, pod: str, name: str, *words: str) -> None:
        self.log = shop.cluster.folder / f"{pod}-{name}.log"
        command = shop.cluster.plane.command("--namespace=shop", "exec", pod, "--", *words)
        self.process: subprocess.Popen[bytes] = start(self.log, *command)

    def lines(self, prefix: str) -> list[str]:
        """Returns the rest of each complete line of output that begins with a prefix."""
        return [line.removeprefix(prefix) for line in self.log.read_text().split("\n")[:-1] if line.startswith(prefix)]
