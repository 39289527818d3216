"""Draws requests for Consul's routes from a seed. They use few names, so that they meet each other's results."""

from random import Random
from urllib.parse import urlencode

NAMES = ["web", "db", "Shop"]
IDS = ["s1", "s2", "web"]
CHECKS = ["c1", "c2", "service:s1", "service:s1:2", "service:s2", "service:web"]
STATUSES = ["passing", "warning", "critical"]
ADDRESSES = ["10.0.0.1", "10.0.0.2", "fd00::1", "a.example.org", "B.example.org", "db.service.consul"]
TAGGED = {"wan": "192.0.2.1", "grpc": "grpc://a:1", "lan_ipv4": "10.0.0.9", "lan_ipv6": "fd00::9"}
Object = dict[str, object]

# The selectors of each kind of item, with values that they can have.
SERVICE = {
    "ID": IDS, "Service": NAMES, "Address": ADDRESSES, "Kind": [""], "Meta.v": ["1", "2"], 'Meta["a-b"]': ["", "x"],
    "TaggedAddresses.wan.Address": [TAGGED["wan"]], "Port": ["80", "81"], "Weights.Warning": ["0", "1", "2"],
    "EnableTagOverride": ["true", "false"], "Tags": ["a", "b"], "Meta": ["v", "a-b"], "TaggedAddresses": list(TAGGED),
}
CHECK = {
    "CheckID": CHECKS, "Name": ["c1", "disk"], "Status": STATUSES, "Notes": ["", "note"], "Type": ["ttl", "maintenance"],
    "ServiceID": ["", *IDS], "ServiceName": NAMES, "ServiceTags": ["a", "b"],
}
NODE = {"Node": ["n"], "Address": ["127"], "Datacenter": ["dc1", "dc2"], "Meta.v": ["1"], "TaggedAddresses": ["lan_ipv4", "x"]}
ENTRY = {"Service" + ("Name" if key == "Service" else key): values for key, values in SERVICE.items()} | {"Node": ["n"]}
HEALTH = {f"{part}.{key}": values for part, each in [("Node", NODE), ("Service", SERVICE), ("Checks", CHECK)] for key, values in each.items()}


class Sequence(Random):
    def __init__(self, seed: int) -> None:
        super().__init__(seed)
        # An id keeps these. Consul would leave the old name and tags in its checks, and list only one instance for a port.
        self.services: list[Object] = [
            {"ID": id, "Name": self.choice(NAMES), "Port": port, "Tags": self.sample("ab", self.randint(0, 2))} for port, id in enumerate(IDS, 80)
        ]

    def some(self, **fields: object) -> Object:
        return {key: value for key, value in fields.items() if self.random() < 0.5}

    def check(self) -> Object:
        return {"TTL": "1h", **self.some(Status=self.choice(["passing", *STATUSES]), Name="disk", Notes="note")}

    def service(self) -> Object:
        tagged = {tag: {"Address": TAGGED[tag], "Port": 8} for tag in self.sample(list(TAGGED), 2)}
        weights = self.some(Warning=self.randint(0, 2)) | {"Passing": self.randint(1, 3)}
        checks = [self.check() | ({"CheckID": id} if self.random() < 0.3 else {}) for id in self.sample(CHECKS[:2], self.randint(0, 2))]
        service = self.choice(self.services)
        return service | {"Checks": checks} | self.some(
            Address=self.choice(ADDRESSES), Meta=self.some(v=self.choice("12")) | {"a-b": ""},
            TaggedAddresses=tagged, Weights=weights, EnableTagOverride=True,
        )

    def write(self, checks: list[str]) -> tuple[str, Object | None]:
        """Returns a path below `/v1/agent`, and a body. `checks` are the ids of those that exist."""
        id, check = self.choice(IDS), self.choice(checks * 4 + self.sample(CHECKS, 1))
        maintenance = f"enable={self.choice(['true', 'false'])}&reason={self.choice(['note', 'other'])}"
        weighted: list[tuple[int, tuple[str, Object | None]]] = [
            (8, ("service/register", self.service())),
            (2, ("service/register?replace-existing-checks=true", self.service())),
            (1, (f"service/deregister/{id}", None)),
            (2, (f"service/maintenance/{id}?{maintenance}", None)),
            (1, (f"maintenance?{maintenance}", None)),
            (3, ("check/register", self.check() | {"Name": self.choice(CHECKS[:2])} | self.some(ID=self.choice(CHECKS), ServiceID=id))),
            (1, (f"check/deregister/{check}", None)),
            (5, (f"check/{self.choice(['pass', 'pass', 'warn', 'fail'])}/{check}", None)),
            (2, (f"check/update/{check}", {"Status": self.choice(STATUSES), "Output": "text"})),
        ]
        return self.choices([it[1] for it in weighted], [it[0] for it in weighted])[0]

    def test(self, selectors: dict[str, list[str]]) -> str:
        selector = self.choice(list(selectors))
        value, maybe_not = self.choice(selectors[selector]), self.choice(["", "not "])
        comparison = f'{selector} {self.choice(["==", "!="])} "{value}"'
        inclusions = [f'"{value}" {maybe_not}in {selector}', f"{selector} {maybe_not}contains `{value}`"]
        if self.random() < 0.01:
            return self.choice(["Unknown == 1", f"{selector} ==", f"({comparison}"])
        if selector.endswith(("Tags", "Meta", "TaggedAddresses")):
            return self.choice([*inclusions, f"{selector} is {maybe_not}empty"])
        if selector.endswith(("Port", "Warning", "Override")):
            return comparison.replace('"', "")
        return self.choice([comparison, comparison, *inclusions, f'{selector} {maybe_not}matches "^{value[:2]}"'])

    def filter(self, selectors: dict[str, list[str]], depth: int = 2) -> str:
        if depth == 0 or self.random() < 0.5:
            return self.test(selectors)
        one, other = (self.filter(selectors, depth - 1) for _ in range(2))
        return self.choice([f"{one} and {other}", f"{one} or {other}", f"not {one}", f"not ({one} or {other})"])

    def read(self, node: str) -> str:
        """Returns a path below `/v1`."""
        name = self.choice(NAMES)
        routes: list[tuple[str, dict[str, list[str]], Object]] = [
            (f"health/service/{name}", HEALTH, self.some(tag="a", passing="1")),
            (f"health/service/{name.upper()}", HEALTH, {}),
            (f"health/checks/{name}", CHECK, {}),
            (f"health/node/{node}", CHECK, {}),
            (f"health/state/{self.choice(['any', *STATUSES])}", CHECK, {}),
            (f"catalog/service/{name}", ENTRY, self.some(tag="b")),
            (f"catalog/node/{node}", SERVICE, {}),
            ("catalog/nodes", NODE, {}),
            ("agent/services", SERVICE, {}),
            ("agent/checks", CHECK, {}),
        ]
        path, selectors, parameters = self.choice(routes)
        return f"{path}?{urlencode(parameters | self.some(filter=self.filter(selectors)))}"
