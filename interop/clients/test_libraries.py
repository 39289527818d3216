"""The tests of py-consul, and ours for node-consul, whose package has none."""

import os
import re
import subprocess
import sys
from pathlib import Path

from stage import DIFFERENCES, Stage

LIBRARIES, HERE = Path(os.environ["LIBRARIES"]), Path(__file__).parent
# The tests that fail, by the words with which the manual gives the reason.
FAILING = {
    "a check with a command": "agent_checks",
    "a label of DNS": "service_dereg_issue_156",
    "`agent/self`": "agent_self",
    "`agent/reload`": "agent_reload agent_metrics agent_monitor_rejects_invalid_loglevel agent_leave",
    "ACLs": "agent_token_permission_denied agent_token_set",
    "`catalog/register`": """catalog catalog_register_skip_node_update_and_tagged_addresses catalog_filter
        catalog_service_merge_central_config""",
    "the mesh": """agent_service_connect agent_service_register_kind_proxy_locality catalog_gateway_services health_connect
        health_ingress""",
    "`wan`, `peer`": "agent_members catalog_service_peer_unknown health_service_peer",
}


def py_consul():
    """Returns the names of the tests that pass, and of the others, and the whole output."""
    tests = [f"tests/api/test_{name}.py" for name in ["agent", "catalog", "health"]]
    line = [sys.executable, "-B", "-m", "pytest", "-c/dev/null", "--rootdir=.", "-pno:cacheprovider", "-ppy_consul_fixtures", "-rA", *tests]
    env = {**os.environ, "PYTHONPATH": str(HERE)}
    output = subprocess.run(line, cwd=LIBRARIES, env=env, stdout=subprocess.PIPE, text=True, timeout=600).stdout
    return *(set(re.findall(rf"^(?:{result}) \S+::test_(\w+)", output, re.M)) for result in ["PASSED", "FAILED|ERROR"]), output


class Libraries(Stage):
    def test_py_consul_fails_only_where_the_manual_says_so(self):
        self.assertEqual([words for words in FAILING if words not in DIFFERENCES], [])
        passed, failed, output = py_consul()
        self.assertEqual(failed, set(" ".join(FAILING.values()).split()), output)
        self.assertEqual(len(passed) + len(failed), 41, output)

    def node_consul(self):
        env = {**os.environ, "NODE_PATH": str(LIBRARIES / "node_modules")}
        result = subprocess.run(["node", HERE / "node_consul.js"], env=env, stdout=subprocess.PIPE, text=True, timeout=120)
        self.assertEqual(result.returncode, 0, result.stdout)

    def test_node_consul_with_mingle(self):
        self.agent(1)
        self.node_consul()

    def test_node_consul_with_consul(self):
        self.consul(1)
        self.node_consul()
