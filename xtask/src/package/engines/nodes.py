"""Turns hosts into nodes of Kubernetes, each with containerd, a kubelet and kube-proxy."""

import json
from pathlib import Path

from commands import run, until
from hosts import Host
from plane import SERVICES, Plane

NAME_SERVER = "10.96.0.10"
# The newest agent, with BusyBox and CoreDNS. Its entry point does nothing, so it is also the sandbox of each pod.
TOOLS = "registry.example.org/tools:1"

CONTAINERD = f"""
version = 2
# This plugin would create a directory in /opt.
disabled_plugins = ["io.containerd.internal.v1.opt"]
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "{TOOLS}"
restrict_oom_score_adj = true
disable_apparmor = true
cni = {{bin_dir = "/usr/lib/cni", conf_dir = "/run/networks"}}
"""

KUBELET = {
    "apiVersion": "kubelet.config.k8s.io/v1beta1",
    "kind": "KubeletConfiguration",
    "authentication": {"anonymous": {"enabled": True}, "webhook": {"enabled": False}},
    "authorization": {"mode": "AlwaysAllow"},
    "clusterDNS": [NAME_SERVER],
    "clusterDomain": "cluster.local",
    "resolvConf": "",
    # These leave the machine as it is.
    "protectKernelDefaults": True,
    "oomScoreAdj": 0,
    "failSwapOn": False,
    "makeIPTablesUtilChains": False,
    "volumePluginDir": "/run/flex",
    # A nearly full disk must not evict pods, or remove images that no registry could replace.
    "evictionHard": {"nodefs.available": "0%"},
    "imageGCHighThresholdPercent": 100,
    # Otherwise, a test would wait for minutes after it has repaired a crashing pod.
    "featureGates": {"KubeletCrashLoopBackOffMax": True},
    "crashLoopBackOff": {"maxContainerRestartPeriod": "3s"},
}


def pod_addresses(host: Host) -> str:
    return f"10.244.{host.number}.0/24"


def start_node(host: Host, hosts: list[Host], plane: Plane, images: Path) -> None:
    run("ip", "route", "add", pod_addresses(host), "via", host.address)
    routes = [f"route add {pod_addresses(other)} via {other.address}\n" for other in hosts if other is not host]
    host.run("ip", "-batch", "-", text="".join(routes) + f"route add {SERVICES} dev eth0\n")
    addresses = {"type": "host-local", "subnet": pod_addresses(host)}
    bridge = {"type": "bridge", "bridge": "cni0", "isDefaultGateway": True, "hairpinMode": True, "ipam": addresses}
    for file, text in {
        "/run/networks/pods.conflist": json.dumps({"cniVersion": "0.4.0", "name": "pods", "plugins": [bridge]}),
        "/run/containerd.toml": CONTAINERD,
        "/run/kubelet.json": json.dumps(KUBELET),
    }.items():
        host.run("sh", "-ec", 'mkdir -p "${0%/*}"; cat > "$0"', file, text=text)
    host.start("containerd", "--config=/run/containerd.toml")
    until(f"containerd runs on {host.name}", lambda: host.run("ctr", "version"))
    host.run("ctr", "--namespace=k8s.io", "images", "import", images)
    common = (f"--kubeconfig={plane.config}", "--oom-score-adj=0")
    zone = f"--node-labels=topology.kubernetes.io/zone=zone-{host.number}"
    host.start("kubelet", *common, "--config=/run/kubelet.json", f"--node-ip={host.address}", zone)
    host.start(
        "kube-proxy",
        *common,
        "--cluster-cidr=10.244.0.0/16",
        "--iptables-localhost-nodeports=false",
        # The defaults would change settings of the whole machine.
        "--conntrack-max-per-core=0",
        "--conntrack-tcp-timeout-established=0",
        "--conntrack-tcp-timeout-close-wait=0",
    )
