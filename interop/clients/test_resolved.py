"""systemd-resolved forwards the domain to the agent, and resolves other names as before."""

import os
import shlex
import subprocess
from pathlib import Path

from stage import EXAMPLES, Stage, run

UNPACKED = Path(os.environ["RESOLVED_ROOT"])
# The private /etc and /run keep the resolver and the bus of the machine out of reach.
MOUNTS = """
cp -r /etc/alternatives etc
mount -n --bind etc /etc
mount -n -t tmpfs tmpfs /run
mount -n -t sysfs -o ro sysfs /sys
mkdir /run/dbus /run/systemd
touch mounted
exec dbus-daemon --config-file=bus.conf
"""
BUS = """<busconfig><listen>unix:path=/run/dbus/system_bus_socket</listen><policy context="default">
<allow user="*"/><allow own="*"/><allow send_destination="*"/><allow receive_sender="*"/>
</policy></busconfig>"""
UPSTREAM = "127.0.0.9"
OTHER = "192.0.2.1\n"


def dig(*question):
    return run("dig", "@127.0.0.53", "+short", *question)


class Resolved(Stage):
    def start_resolved(self, settings="", resolv_conf=""):
        # systemd-resolved asks no server on a machine that has only the loopback.
        run("ip", "link", "add", "uplink", "up", "type", "veth", "peer", "name", "nowhere")
        self.addCleanup(run, "ip", "link", "delete", "uplink")
        run("ip", "link", "set", "nowhere", "up")
        run("ip", "address", "add", "192.0.2.2/32", "dev", "uplink")
        self.mingle = self.agent(1, "--service=web:8080,check=none")
        self.start("dnsmasq", "--no-daemon", "--conf-file=/dev/null", "--no-resolv", "--bind-interfaces", "--local=/mingle/",
                   f"--listen-address={UPSTREAM}", f"--address=/example.org/{OTHER.strip()}")
        self.until(lambda: run("dig", f"@{UPSTREAM}", "+short", "example.org"), OTHER)
        (self.folder / "etc/systemd").mkdir(parents=True)
        self.file("etc/systemd/resolved.conf", f"[Resolve]\nFallbackDNS=\nCache=no\nLLMNR=no\n{settings}\n")
        self.file("etc/resolv.conf", resolv_conf)
        self.file("etc/passwd", "root:x:0:0::/:\nsystemd-resolve:x:999:999::/:\n")
        self.file("etc/machine-id", "1" * 32 + "\n")
        self.file("bus.conf", BUS)
        bus = self.start("unshare", "--mount", "sh", "-ec", MOUNTS)
        self.until((self.folder / "mounted").exists, True)
        self.until(Path(f"/proc/{bus.pid}/root/run/dbus/system_bus_socket").exists, True)
        programs = ":".join(str(next(UNPACKED.glob(it)).parent) for it in ["**/bin/resolvectl", "**/systemd/systemd-resolved"])
        libraries = next(UNPACKED.rglob("libsystemd-shared-*.so")).parent
        self.inside = ["nsenter", "--mount", f"--target={bus.pid}", "env", "-i",
                       f"PATH={programs}:/usr/sbin:/usr/bin", f"LD_LIBRARY_PATH={libraries}"]
        self.start(*self.inside, "systemd-resolved")
        self.until(lambda: subprocess.run([*self.inside, "resolvectl", "dns"], capture_output=True).returncode, 0)

    def execute(self, setting):
        for line in (EXAMPLES / "mingle-resolved.service").read_text().splitlines():
            name, _, command = line.partition("=")
            if name == setting:
                run(*self.inside, *shlex.split(command.removeprefix("-")))

    def forward(self):
        self.execute("ExecStart")
        self.addCleanup(self.execute, "ExecStopPost")
        self.until(lambda: dig("web.service.mingle"), "127.0.0.1\n")

    def check_both_kinds_of_names(self):
        self.until(lambda: dig("example.org"), OTHER)
        self.forward()
        self.assertEqual(dig("example.org"), OTHER)
        self.assertEqual(dig("_web._tcp.service.mingle", "SRV"), "1 1 8080 7f000001.addr.mingle.\n")
        self.mingle.kill()
        self.mingle.wait()
        self.assertEqual(dig("example.org"), OTHER)

    def test_the_servers_of_resolv_conf_stay_in_use(self):
        self.start_resolved(resolv_conf=f"nameserver {UPSTREAM}\n")
        self.check_both_kinds_of_names()

    def test_global_servers_stay_in_use(self):
        self.start_resolved(f"DNS={UPSTREAM}\nDomains=~.")
        self.check_both_kinds_of_names()

    def test_fallback_servers_stay_in_use(self):
        self.start_resolved(f"FallbackDNS={UPSTREAM}")
        self.until(lambda: dig("example.org"), OTHER)
        self.assertRaises(subprocess.CalledProcessError, self.forward)
        self.assertEqual(dig("example.org"), OTHER)

    def test_dnssec_and_tls_stay_on_for_other_names(self):
        self.start_resolved(f"DNS={UPSTREAM}\nDNSSEC=yes\nDNSOverTLS=yes")
        self.forward()
        for setting in ["dnssec", "dnsovertls"]:
            self.assertIn("Global: yes", run(*self.inside, "resolvectl", setting))
