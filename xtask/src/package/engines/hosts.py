"""Creates hosts for Podman and kubelets, which must not reach or change this machine.

A kubelet changes kernel settings, cleans up cgroups that it does not know, and probes cloud metadata addresses. So a
test runs in namespaces without a default route or a link to this machine's network. Each host sees only its own
processes and cgroups, and cannot write global sysctls. All processes end with the test.
"""

import os
import shutil
import signal
import subprocess
import sys
import threading
import time
import traceback
from collections.abc import Callable, Iterable
from pathlib import Path
from typing import TypeVar

from commands import Word, run, start, until

# The address of the test itself, on the bridge between the hosts.
ADDRESS = "10.0.0.254"
NAMESPACES = ("--net", "--mount", "--pid", "--uts", "--ipc")
Subject = TypeVar("Subject")


class Host:
    def __init__(self, number: int, folder: Path) -> None:
        self.number, self.name, self.address, self.folder = number, f"node-{number}", f"10.0.0.{number}", folder
        self.disk = folder / "disks" / self.name
        self.groups = create_cgroups(self.name)
        log = folder / f"{self.name}.log"
        script = ["sh", str(Path(__file__).with_name("host.sh")), self.name, str(self.disk), ADDRESS, *own_cgroups()]
        parent = start(log, *joining(self.groups), "unshare", *NAMESPACES, "--cgroup", "--fork", "--mount-proc", *script)
        until(f"{self.name} has started", lambda: log.read_text().endswith("ready\n") or parent.poll() is not None)
        assert parent.poll() is None, log.read_text()
        self.process = Path(f"/proc/{parent.pid}/task/{parent.pid}/children").read_text().strip()
        run("ip", "link", "add", self.name, "up", "master", "hosts", "type", "veth", "peer", "name", "eth0", "netns", self.process)
        self.run("ip", "-batch", "-", text=f"link set lo up\nlink set eth0 up\naddress add {self.address}/24 dev eth0\n")

    def entering(self) -> list[Word]:
        """Returns the words before a command that runs on this host."""
        return [*joining(self.groups), "nsenter", "--target", self.process, *NAMESPACES, "--cgroup"]

    def run(self, *words: Word, text: str = "") -> str:
        return run(*self.entering(), *words, text=text)

    def shell(self, directory: Path, line: str) -> str:
        return self.run("env", "--chdir", directory, "sh", "-ec", line)

    def start(self, program: str, *arguments: Word) -> None:
        start(self.folder / f"{self.name}-{program}.log", *self.entering(), program, *arguments)


def isolate(folder: Path, main: Callable[[], None]) -> None:
    """Runs this script again in new namespaces, and calls `main` there."""
    if os.getpid() != 1:
        sys.exit(supervise(folder))
    assert not run("ip", "route", "show", "table", "all"), "the network namespace is not a new one"
    run("mount", "--types", "tmpfs", "tmpfs", "/run")
    run("mount", "--bind", "--read-only", "/proc/sys", "/proc/sys")
    run("ip", "-batch", "-", text=f"link set lo up\nlink add name hosts up type bridge\naddress add {ADDRESS}/24 dev hosts\n")
    threading.excepthook = lambda failure: abort(failure.exc_value)
    try:
        main()
    except Exception as error:
        abort(error)


def supervise(folder: Path) -> int:
    """Returns the exit code of the isolated script, after removing its cgroups and disks."""
    if "memory" not in own_cgroups():
        sys.exit("this test supports only cgroup v1")
    signal.signal(signal.SIGTERM, lambda *_: sys.exit("terminated"))
    groups = create_cgroups(f"mingle-{os.getpid()}")
    # No proxy, registry or engine of this machine must be inherited. The engines find no systemd for health checks.
    variables = {"PATH": os.environ["PATH"], "HOME": "/run", "TMPDIR": "/run", "DISABLE_HC_SYSTEMD": "true"}
    unshare = ["setpriv", "--pdeathsig", "KILL", "unshare", *NAMESPACES, "--fork", "--mount-proc", "--kill-child"]
    try:
        return subprocess.run([*joining(groups), *unshare, sys.executable, "-uB", *sys.argv], env=variables, umask=0o022).returncode
    finally:
        until("the cgroups are removed", lambda: all(map(remove_cgroup, groups)))
        shutil.rmtree(folder / "disks", ignore_errors=True)


def abort(error: BaseException | None) -> None:
    """Ends all threads at once, because the others would only run into their deadlines."""
    traceback.print_exception(error)
    os._exit(1)


def run_tests(subject: Subject, tests: Iterable[Callable[[Subject], None]]) -> None:
    for test in tests:
        print(test.__name__.replace("_", " "))
        began = time.monotonic()
        test(subject)
        print(f"  passed after {time.monotonic() - began:.0f} s")


def own_cgroups() -> dict[str, Path]:
    """Returns the directories of this process's cgroups, by the mount option of their hierarchy."""
    lines = (line.split(":", 2) for line in Path("/proc/self/cgroup").read_text().splitlines())
    return {option: Path("/sys/fs/cgroup", option.removeprefix("name="), path[1:]) for _, option, path in lines if option}


def create_cgroups(name: str) -> list[Path]:
    """Creates cgroups below those of this process, so that its limits still apply."""
    groups = [parent / name for parent in own_cgroups().values()]
    for group in groups:
        group.mkdir()
        # A new cpuset is empty, and accepts no process.
        for file in (*group.glob("cpuset.cpus"), *group.glob("cpuset.mems")):
            file.write_text((group.parent / file.name).read_text())
        # By default, a whole cluster would get as much CPU time as one busy process.
        for file in group.glob("cpu.shares"):
            file.write_text("3072")
    return groups


def remove_cgroup(group: Path) -> bool:
    for directory, _, _ in os.walk(group, topdown=False):
        os.rmdir(directory)
    return not group.exists()


def joining(groups: list[Path]) -> list[Word]:
    """Returns the words before a command that runs in these cgroups."""
    return ["sh", "-ec", 'while [ "$1" != -- ]; do echo 0 > "$1/cgroup.procs"; shift; done; shift; exec "$@"', "sh", *groups, "--"]
