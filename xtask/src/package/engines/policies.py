"""Enforces NetworkPolicies with nft, which the bridge plugin of the nodes does not do."""

from collections.abc import Iterator

from hosts import Host
from plane import Json, Plane


class Policies:
    def __init__(self, plane: Plane, hosts: list[Host]) -> None:
        self.plane, self.hosts, self.rules = plane, hosts, ""

    def enforce(self) -> None:
        pods = [pod for pod in self.plane.items("/api/v1/pods") if "podIP" in pod["status"]]
        namespaces = {it["metadata"]["name"]: it for it in self.plane.items("/api/v1/namespaces")}
        policies = self.plane.items("/apis/networking.k8s.io/v1/networkpolicies")
        rules = "table inet policies\ndelete table inet policies\ntable inet policies {\n"
        for direction in ("Ingress", "Egress"):
            lines = (line for pod in pods for line in filtered(pod, direction, policies, pods, namespaces))
            rules += f"chain {direction} {{ type filter hook forward priority 0\nct state established,related accept\n"
            rules += "\n".join(lines) + "\n}\n"
        if rules != self.rules:
            for host in self.hosts:
                host.run("nft", "--file", "-", text=rules + "}\n")
            self.rules = rules


def filtered(pod: Json, direction: str, policies: list[Json], pods: list[Json], namespaces: dict[str, Json]) -> Iterator[str]:
    """Yields the rules for one direction of a pod."""
    own, other, peers = ("daddr", "saddr", "from") if direction == "Ingress" else ("saddr", "daddr", "to")
    home, here = pod["metadata"]["namespace"], f"ip {own} {pod['status']['podIP']}"
    specs = [it["spec"] for it in policies if it["metadata"]["namespace"] == home]
    specs = [it for it in specs if direction in it["policyTypes"] and selects(it["podSelector"], pod)]

    def admits(peer: Json, candidate: Json) -> bool:
        assert "ipBlock" not in peer, "ipBlock is not supported"
        namespace = candidate["metadata"]["namespace"]
        is_inside = selects(peer["namespaceSelector"], namespaces[namespace]) if "namespaceSelector" in peer else namespace == home
        return is_inside and selects(peer.get("podSelector", {}), candidate)

    for rule in (rule for spec in specs for rule in spec.get(direction.lower(), [])):
        admitted = (it for it in pods if any(admits(peer, it) for peer in rule[peers]))
        addresses = [f"ip {other} {it['status']['podIP']}" for it in admitted] if peers in rule else [""]
        ports = [f"{it['protocol'].lower()} dport {it.get('port', '1-65535')}" for it in rule.get("ports", [])]
        yield from (f"{here} {address} {port} accept" for address in addresses for port in ports or [""])
    if specs:
        yield f"{here} drop"


def selects(selector: Json, thing: Json) -> bool:
    labels, expressions = thing["metadata"].get("labels", {}), selector.get("matchExpressions", [])
    assert all(it["operator"] == "In" for it in expressions), "only the operator In is supported"
    is_listed = all(labels.get(it["key"]) in it["values"] for it in expressions)
    return is_listed and bool(selector.get("matchLabels", {}).items() <= labels.items())
