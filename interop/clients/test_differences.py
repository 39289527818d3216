"""Sends the same random requests to Consul and to mingle, and compares the fields that clients read."""

import http.client
import json
import os
from collections import Counter
from concurrent.futures import ThreadPoolExecutor

import dns.message
import dns.query
from sequences import IDS, NAMES, Sequence
from stage import DIFFERENCES, Stage, get

SEQUENCES, PAIRS, WRITES, READS = int(os.environ["SEQUENCES"]), 8, 12, 4
# Clients do not read these, or they are Consul's own: its service, and its metadata of each node.
UNREAD = """CreateIndex ModifyIndex ContentHash Output Definition Proxy Connect ServiceProxy ServiceConnect ServiceKind
    consul consul-network-segment""".split()
REFUSAL = "two checks have the id"
ALIAS = "an alias"


def read(value, node):
    """Returns the part of an answer that is about this node, without its order and its empty fields."""
    if isinstance(value, list):
        own = [it for it in value if not isinstance(it, dict) or it.get("Node", node) == node or isinstance(it["Node"], dict)]
        return sorted((read(it, node) for it in own), key=repr)
    if isinstance(value, dict):
        fields = {key: read(value[key], node) for key in sorted(value) if key not in UNREAD}
        return {key: it for key, it in fields.items() if it not in (None, {})}
    return value


class System:
    def __init__(self, number, node, ports=(8500, 8600)):
        self.ip, self.node, self.ports = f"127.0.0.{number}", node, ports

    def send(self, method, path, body=None):
        connection = http.client.HTTPConnection(self.ip, self.ports[0], timeout=60)
        connection.request(method, f"/v1/{path}", None if body is None else json.dumps(body))
        answer = connection.getresponse()
        text = answer.read().decode()
        connection.close()
        return answer.status == 200, text

    def get(self, path):
        has_succeeded, text = self.send("GET", path)
        return read(json.loads(text), self.node) if has_succeeded else "an error"

    def look_up(self, name, kind):
        """Returns the records of the name itself. The target of an SRV record is its address, or else its host name."""
        question = dns.message.make_query(name, kind, use_edns=0)
        answer = dns.query.udp(question, self.ip, port=self.ports[1], timeout=60, one_rr_per_rrset=True)
        addresses = {it.name: it[0].address for it in answer.additional if hasattr(it[0], "address") and b"service" not in it.name.labels}
        own = [it[0] for it in answer.answer if it.name == question.question[0].name]
        if kind == "SRV":
            return {(it.weight, it.port, addresses.get(it.target, str(it.target).lower())) for it in own}
        # Each system picks one of the host names.
        return {getattr(it, "address", ALIAS) for it in own}


class Differences(Stage):
    def pair(self, number):
        """Starts Consul and an agent on one IP, and another agent that joins the first."""
        node = f"n{number}"
        self.agent(number, "--dns-domain=consul", seed=None)
        self.agent(number + 100, seed=number)
        id = get(f"http://127.0.0.{number}:8500/v1/agent/self")["Config"]["NodeID"]
        self.consul(number, f"-node-id={id}", "-http-port=8501", "-dns-port=8601")
        return System(number, node, (8501, 8601)), System(number, node), System(number + 100, node)

    def compare_dns(self, consul, mingle, name, counts):
        self.assertIn("only if none is passing", DIFFERENCES)
        instances = [it for name in {name, "db"} for it in consul.get(f"health/service/{name}")]
        worst = {min((check["Status"] for check in it["Checks"]), key=["critical", "warning", "passing"].index) for it in instances}
        if not {"passing", "warning"} <= worst:
            domain = f"{name.lower()}.service.consul."
            expected = {kind: consul.look_up(domain, kind) for kind in ["A", "AAAA", "SRV"]}
            if (expected["A"] | expected["AAAA"]) - {ALIAS}:
                self.assertIn("no CNAME", DIFFERENCES)
                expected = {kind: records - {ALIAS} for kind, records in expected.items()}
            for kind, records in expected.items():
                self.assertEqual(mingle.look_up(domain, kind), records, (domain, kind, instances))
                counts["records"] += len(records)

    def play(self, seed, consul, mingle, other, counts):
        draw = Sequence(seed)
        for _ in range(WRITES):
            path, body = draw.write(list(mingle.get("agent/checks")))
            has_succeeded, text = mingle.send("PUT", f"agent/{path}", body)
            if REFUSAL in text:
                counts["refused"] += 1
                continue
            self.assertEqual(has_succeeded, consul.send("PUT", f"agent/{path}", body)[0], (path, body, text))
            counts["writes" if has_succeeded else "errors"] += 1
            for question in ["agent/checks", "catalog/services", *(draw.read(mingle.node) for _ in range(READS))]:
                # Consul notices an unknown selector only in some places of a filter.
                expected = "an error" if "Unknown" in question else consul.get(question)
                self.assertEqual(mingle.get(question), expected, (question, "after", path, body))
                counts["reads"] += 1
            self.compare_dns(consul, mingle, draw.choice(NAMES), counts)
        for question in [f"health/node/{mingle.node}", *(f"health/service/{name}" for name in NAMES)]:
            self.until(lambda: other.get(question), consul.get(question))
        for system in [consul, mingle]:
            for path in [*(f"check/deregister/{id}" for id in system.get("agent/checks")), *(f"service/deregister/{id}" for id in IDS)]:
                self.assertTrue(system.send("PUT", f"agent/{path}")[0])

    def test_both_give_the_same_answers_after_each_change(self):
        self.assertIn(REFUSAL, DIFFERENCES)
        self.maxDiff, failures = None, []

        def run(first):
            systems, counts = self.pair(first + 1), Counter()
            for seed in range(first, SEQUENCES, PAIRS):
                try:
                    self.play(seed, *systems, counts)
                except AssertionError as error:
                    failures.append(f"sequence {seed}: {error}")
                    break
            return counts

        with ThreadPoolExecutor(PAIRS) as pool:
            counts = sum(pool.map(run, range(min(PAIRS, SEQUENCES))), Counter())
        print(f"{SEQUENCES} sequences: {dict(counts)}")
        self.assertTrue(not failures, "\n\n".join(failures))
        self.assertGreater(counts["records"], 0)
