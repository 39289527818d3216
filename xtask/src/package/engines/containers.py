"""Follows the manual's page about containers with Podman, on two hosts.

usage: containers.py FOLDER SOURCE NOTICES AGENT

FOLDER gets the logs, SOURCE is the repository, and NOTICES has the licence notices. Run it as root.
"""

import json
import os
import re
import shutil
import sys
import time
from pathlib import Path
from typing import Any

import images
from commands import Word, run, until
from hosts import Host, isolate, run_tests

COMPOSE = "deploy/compose/compose.yaml"


class Site:
    def __init__(self, folder: Path, source: Path, notices: Path, agent: Path) -> None:
        self.hosts = [Host(number, folder) for number in (1, 2)]
        self.directory = images.prepare(source, agent, notices, folder / "disks/context")
        shutil.copytree((source / COMPOSE).parent, (self.directory / COMPOSE).parent)
        os.environ["PATH"] = f"{self.directory}/out:{os.environ['PATH']}"
        page = (source / "docs/operating/containers.md").read_text().replace("\\\n", "")
        self.recipe, self.compose = (block.splitlines() for block in re.findall(r"```sh by-hand\n(.*?)```", page, re.DOTALL))

    def replace_agent(self, *words: Word) -> Host:
        """Starts a container with these arguments of `podman run` and new volumes, and returns its host."""
        host = self.hosts[0]
        host.run("podman", "rm", "--force", "--time=0", "--all")
        host.run("podman", "volume", "rm", "--all")
        host.run("podman", "run", "--detach", "--name=mingle", "--network=host", *words)
        await_agent(host)
        return host


def mingle(host: Host, *words: str) -> str:
    return host.run("podman", "exec", "mingle", "/usr/bin/mingle", *words)


def inspect(host: Host) -> Any:
    return json.loads(host.run("podman", "container", "inspect", "mingle"))[0]


def gossip_address(host: Host) -> str:
    return str(json.loads(mingle(host, "info", "--json"))["listening"]["gossip"])


def await_agent(host: Host) -> None:
    until(f"the agent of {host.name} responds", lambda: mingle(host, "info"), seconds=30)


def await_replication(site: Site, key: str) -> None:
    until("both agents confirm a write", lambda: mingle(site.hosts[0], "kv", "put", key, "yes", "--held-by=2"), seconds=30)


def replace_file(file: Path, text: str) -> None:
    """Writes a new file with the same name, owner and mode, as `sed -i` and Ansible do."""
    new = file.with_suffix(".new")
    run("cp", "--archive", file, new)
    new.write_text(text)
    new.replace(file)


def the_recipe_starts_a_cluster(site: Site) -> None:
    build, *create_key, start, list_members = site.recipe
    site.hosts[0].shell(site.directory, "\n".join(create_key))
    for host in site.hosts:
        host.shell(site.directory, build)
        host.shell(site.directory, start.replace("web-1", f"web-{host.number}"))
    until("the agents meet", lambda: site.hosts[0].shell(site.directory, list_members).count("alive") == 2, seconds=30)


def the_image_has_a_health_check_and_lists_its_ports(site: Site) -> None:
    host = site.hosts[0]
    host.run("podman", "healthcheck", "run", "mingle")
    sockets = map(str.split, host.run("ss", "--no-header", "--listening", "--numeric", "--tcp", "--udp").splitlines())
    ports = {f"{words[4].rpartition(':')[2]}/{words[0]}" for words in sockets}
    image = json.loads(host.run("podman", "image", "inspect", "mingle"))[0]["Config"]
    assert ports == set(image["ExposedPorts"]), ports
    assert image["User"] == "65532:65532", image


def a_rotated_key_reaches_the_containers(site: Site) -> None:
    file = site.directory / "secrets/keys.json"
    (old,), new = json.loads(file.read_text()), run("mingle", "keygen").strip()
    for keys in ([old, new], [new, old], [new]):
        replace_file(file, json.dumps(keys))
        for host in site.hosts:
            mingle(host, "reload")
    # Only this agent reads the file again, so the other one must have the new key from its reloads.
    site.hosts[0].run("podman", "restart", "mingle")
    await_replication(site, "rotated")


def an_agent_stops_in_time_although_its_peer_is_silent(site: Site) -> None:
    host, peer = site.hosts
    peer.run("podman", "pause", "mingle")
    mingle(host, "kv", "put", "last", "write")
    began = time.monotonic()
    host.run("podman", "stop", "mingle")
    print(f"  it stopped after {time.monotonic() - began:.1f} s")
    container = inspect(host)
    assert container["State"]["ExitCode"] == 0, container["State"]
    # Only larger clusters need the whole time.
    assert container["Config"]["StopTimeout"] >= 25, container["Config"]
    host.run("podman", "start", "mingle")
    until("the write has survived", lambda: mingle(host, "kv", "get", "last").strip() == "write", seconds=30)
    peer.run("podman", "rm", "--force", "--time=0", "mingle")


def a_variable_changes_the_gossip_address(site: Site) -> None:
    host = site.replace_agent("--env=MINGLE_BIND=10.0.0.1:7000", "mingle")
    assert gossip_address(host) == "10.0.0.1:7000"


def arguments_keep_the_defaults(site: Site) -> None:
    host = site.replace_agent("--volume=mingle:/var/lib/mingle", "mingle", "agent", "--name=web-1")
    assert gossip_address(host) == "0.0.0.0:7946"
    mingle(host, "kv", "put", "kept", "yes")
    host.run("podman", "restart", "mingle")
    await_agent(host)
    assert mingle(host, "kv", "get", "kept").strip() == "yes"


def a_configuration_file_overrides_the_defaults(site: Site) -> None:
    file, state = site.directory / "mingle.toml", site.directory / "state"
    file.write_text('bind = "10.0.0.1:7001"\nstate = "/data"\n')
    run("install", "--directory", "--owner=65532", state)
    host = site.replace_agent(f"--volume={file}:/mingle.toml", f"--volume={state}:/data", "mingle", "agent", "--config=/mingle.toml")
    assert gossip_address(host) == "10.0.0.1:7001"
    assert any(state.iterdir()), "the agent uses another state directory"


def compose_starts_a_cluster_that_survives_its_containers(site: Site) -> None:
    host, (start, found) = site.hosts[1], site.compose

    def compose(*words: str) -> str:
        return host.run("podman-compose", "--file", site.directory / COMPOSE, *words)

    def ask(service: str, *words: str) -> str:
        return compose("exec", "-T", service, "/usr/bin/mingle", *words)

    host.shell(site.directory, start)
    until("the agents meet", lambda: ask("mingle-1", "members").count("alive") == 3, seconds=30)
    host.shell(site.directory, found)
    ask("mingle-2", "kv", "put", "kept", "yes")
    compose("down")
    assert not host.run("podman", "ps", "--all", "--quiet")
    host.shell(site.directory, start)
    until("all voters vote again", lambda: ask("mingle-3", "info", "--ready", "--all-voters"), seconds=60)
    assert ask("mingle-3", "lock", "probe", "--", "/usr/bin/mingle", "kv", "get", "kept").strip() == "yes"


def a_reload_notices_that_a_mounted_file_has_been_replaced(site: Site) -> None:
    file = site.directory / "secrets/keys.json"
    host = site.replace_agent(f"--volume={file}:/keys.json:ro", "--env=MINGLE_KEYRING_FILE=/keys.json", "mingle")
    replace_file(file, json.dumps([*json.loads(file.read_text()), run("mingle", "keygen").strip()]))
    # The exit code does not matter, as long as the operator is told.
    output = host.shell(site.directory, "podman exec mingle /usr/bin/mingle reload 2>&1 || true")
    assert "replaced" in output, output


def the_demo_runs_on_a_read_only_root(site: Site) -> None:
    site.hosts[0].run("podman", "run", "--rm", "--network=none", "--read-only", "--read-only-tmpfs=false", "mingle", "demo")


TESTS = (
    the_recipe_starts_a_cluster,
    the_image_has_a_health_check_and_lists_its_ports,
    a_rotated_key_reaches_the_containers,
    an_agent_stops_in_time_although_its_peer_is_silent,
    a_variable_changes_the_gossip_address,
    arguments_keep_the_defaults,
    a_configuration_file_overrides_the_defaults,
    compose_starts_a_cluster_that_survives_its_containers,
    a_reload_notices_that_a_mounted_file_has_been_replaced,
    the_demo_runs_on_a_read_only_root,
)

if __name__ == "__main__":
    paths = list(map(Path, sys.argv[1:]))
    isolate(paths[0], lambda: run_tests(Site(*paths), TESTS))
