"""Sends the same requests to Consul and to mingle, and compares the fields that clients read."""

from stage import Stage, get, request, run

CONSUL, MINGLE = ("http://127.0.0.1:8501/v1/", "-p8601"), ("http://127.0.0.1:8500/v1/", "-p8600")
FIELDS = """Node Address Datacenter Service Services Checks ID Tags Meta Port Weights Passing Warning CheckID Status ServiceID
    ServiceName ServiceTags ServiceAddress ServicePort ServiceMeta ServiceWeights Config NodeName web db w1 w2 version""".split()
READS = """catalog/services catalog/service/web catalog/service/web?tag=a catalog/service/none catalog/nodes catalog/node/n1
    catalog/node/none catalog/datacenters health/service/web health/service/WEB?passing health/service/web?tag=a&tag=b
    health/service/web?tag=c health/service/web?node-meta=a:b health/service/none health/checks/web health/node/n1
    health/state/any health/state/critical health/state/warning agent/services agent/self""".split()
WEB = {"Name": "web", "Port": 80, "Check": {"TTL": "1h"}}
WRITES = [
    ("service/register", {**WEB, "ID": "w1", "Tags": ["a", "b"], "Meta": {"version": "2"}, "Weights": {"Passing": 3, "Warning": 1}}),
    ("service/register", {**WEB, "ID": "w2", "Tags": ["a"], "Address": "10.0.0.2"}),
    ("service/register", {"name": "db", "port": 5432, "checks": [{"ttl": "1h", "status": "passing"}]}),
    ("check/pass/service:w1", None),
    ("check/update/service:w2", {"Status": "passing", "Output": "fine"}),
    ("check/warn/service:db", None),
    ("check/fail/service:w2", None),
    ("service/deregister/w2", None),
    ("service/deregister/none", None),
]


def read(value):
    """Keeps the fields that clients read, without the service that Consul has for its own servers."""
    if isinstance(value, list):
        return sorted((read(it) for it in value), key=repr)
    if isinstance(value, dict):
        return {key: read(value[key]) or None for key in FIELDS if key in value}
    return value


def answers(system):
    api, port = system
    questions = [["web.service.consul"], ["a.web.service.dc1.consul"], ["db.service.consul"], ["n1.node.consul"]]
    names = {str(it): sorted(run("dig", "@127.0.0.1", port, "+short", *it).split()) for it in questions}
    servers = run("dig", "@127.0.0.1", port, "+short", "_web._tcp.service.consul", "SRV").splitlines()
    return {**{path: read(get(api + path)) for path in READS}, **names, "SRV": sorted(it.split()[:3] for it in servers)}


class Differences(Stage):
    def test_both_give_the_same_answers_after_each_change(self):
        self.agent(1, "--dns-domain=consul")
        id = get(MINGLE[0] + "agent/self")["Config"]["NodeID"]
        self.start("consul", "agent", "-dev", "-node=n1", f"-node-id={id}", "-log-level=warn", "-http-port=8501", "-dns-port=8601", "-hcl=disable_update_check=true")
        self.until(lambda: "consul" in get(CONSUL[0] + "catalog/services"), True)

        def differences():
            theirs, ours = answers(CONSUL), answers(MINGLE)
            return {key: (theirs[key], ours[key]) for key in theirs if theirs[key] != ours[key]}

        for path, body in WRITES:
            for api, _ in [CONSUL, MINGLE]:
                request(f"{api}agent/{path}", "PUT", body)
            self.until(differences, {})
        self.assertEqual(answers(MINGLE)["SRV"], [["1", "3", "80"]])
