"""The cases of `cargo xtask windows`: the agent w runs under Wine, and the agents a and b on Linux.

All three are voters. The namespaces of the caller end every process that remains.
"""

import json
import os
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from pathlib import Path
from subprocess import DEVNULL, PIPE, Popen

AGENT, FOLDER, LOGS = map(Path, sys.argv[1:4])
FILTER = sys.argv[4]
PROGRAMS = FOLDER / "programs"
SCRATCH = tempfile.TemporaryDirectory(ignore_cleanup_errors=True)
ENVIRONMENT = {
    "PATH": os.environ["PATH"],
    "HOME": SCRATCH.name,
    "TMPDIR": SCRATCH.name,
    "LANG": "C.UTF-8",
    "WINEPREFIX": str(FOLDER / "prefix"),
    "WINEDEBUG": "-all",
    # Without these overrides, Wine offers to download .NET and a browser, and writes menu entries.
    "WINEDLLOVERRIDES": "mscoree,mshtml,winemenubuilder.exe=",
}
LIMIT = 60  # seconds; only a bug takes so long, even on a slow machine
WORKERS = ("127.0.0.1", 9000)
GOSSIP = {"a": 7001, "b": 7002, "w": 7003}
DNS = "8600"
LINUX = [str(AGENT)]
WINDOWS = ["wine", "mingle.exe"]


def start(words: list[str], stdin: int = DEVNULL, stderr: int = PIPE) -> Popen[str]:
    return Popen(words, stdin=stdin, stdout=PIPE, stderr=stderr, cwd=PROGRAMS, env=ENVIRONMENT, text=True)


def finish(process: Popen[str], code: int = 0, limit: int = LIMIT) -> str:
    """Waits for this exit code, and returns both streams."""
    text = "".join(stream or "" for stream in process.communicate(timeout=limit))
    assert process.returncode == code, f"{process.args!r} exited with {process.returncode}:\n{text}"
    return text


def client(member: str, command: str, *rest: str) -> list[str]:
    """Returns the line that runs a command on a member's own system."""
    program = WINDOWS if member == "w" else LINUX
    return [*program, *command.split(), "--http", f"127.0.0.1:{GOSSIP[member] + 100}", *rest]


def ask(member: str, command: str, *rest: str) -> str:
    return finish(start(client(member, command, *rest)))


def shows(words: list[str], wanted: str) -> None:
    """Repeats a command until its output contains a text."""
    end = time.monotonic() + LIMIT
    while wanted not in (text := "".join(start(words).communicate(timeout=LIMIT))):
        assert time.monotonic() < end, f"{words} never showed {wanted!r}, but:\n{text}"
        time.sleep(0.2)


class Console:
    """A process with a terminal of its own, which Wine presents as a console."""

    def __init__(self, words: list[str], stderr: int = PIPE) -> None:
        self.keyboard, terminal = os.openpty()
        self.process = start(["setsid", "--ctty", *words], terminal, stderr)
        os.close(terminal)

    def press_ctrl_c(self) -> None:
        os.write(self.keyboard, b"\x03")


class Worker:
    """The next `worker.exe work` that connects."""

    def __init__(self, listener: socket.socket) -> None:
        self.connection, _ = listener.accept()
        self.connection.settimeout(LIMIT)

    def receive(self) -> bytes:
        try:
            return self.connection.recv(1)
        except ConnectionResetError:
            return b""

    def responds(self) -> bool:
        self.connection.sendall(b"?")
        response = self.receive()
        assert response != b"i", "the worker has received Ctrl-C"
        return response == b"?"

    def exit(self, code: int) -> None:
        self.connection.sendall(str(code).encode())


class Cluster:
    def __init__(self) -> None:
        self.listener = socket.create_server(WORKERS)
        self.listener.settimeout(LIMIT)
        self.start_agent("a", "--service", "linux:80,check=none")
        self.start_agent("b")
        self.windows = self.start_windows_agent()
        ask("a", "council init a b w")

    def start_agent(self, name: str, *flags: str) -> Console:
        state = f"{'Z:' if name == 'w' else ''}{SCRATCH.name}/{name}"
        line = client(name, f"agent --json --name {name} --bind 127.0.0.1:{GOSSIP[name]}", "--state", state)
        seed = [] if name == "a" else ["--join", f"127.0.0.1:{GOSSIP['a']}"]
        with open(LOGS / f"{name}.log", "a") as log:
            agent = Console([*line, *seed, *flags], log.fileno())
        assert agent.process.stdout is not None
        ready = agent.process.stdout.readline()
        assert ready and json.loads(ready)["event"] == "ready", f"{name} did not start: {ready!r}"
        return agent

    def start_windows_agent(self, *flags: str) -> Console:
        handlers = ['query:greet=echo "hello" %MINGLE_FROM%', "user:work=worker.exe work"]
        return self.start_agent("w", "--dns", DNS, *flags, *(f"--on={handler}" for handler in handlers))

    def restart_windows_agent(self, *flags: str) -> None:
        self.windows.press_ctrl_c()
        finish(self.windows.process)
        self.windows = self.start_windows_agent(*flags)

    def worker(self) -> Worker:
        worker = Worker(self.listener)
        assert worker.responds()
        return worker


def is_held(lock: str) -> None:
    finish(start(client("a", f"lock {lock} --no-wait", "--", "true")), 75)


def passes_on_without(lock: str, worker: Worker) -> None:
    """Checks that a worker no longer runs when the next holder has its turn."""
    next_holder = start(client("a", f"lock {lock}", "--", "sh", "-c", "echo held; cat"), PIPE)
    assert next_holder.stdout is not None and next_holder.stdout.readline() == "held\n"
    assert not worker.responds(), "two commands run under one lock"
    finish(next_holder)


def the_demo_runs(_: Cluster) -> None:
    finish(start([*WINDOWS, "demo"]), limit=5 * LIMIT)


def the_store_replicates_in_both_directions(_: Cluster) -> None:
    for writer, reader in [("a", "w"), ("w", "a")]:
        ask(writer, "kv put", f"from/{writer}", f"grüße from {writer}")
        shows(client(reader, "kv get", f"from/{writer}"), f"grüße from {writer}")


def dns_finds_a_service_of_linux(_: Cluster) -> None:
    for protocol in ["+notcp", "+tcp"]:
        shows(["dig", "@127.0.0.1", "-p", DNS, "+short", protocol, "linux.service.mingle", "SRV"], "1 1 80 ")


def a_handler_responds_to_a_query(_: Cluster) -> None:
    response = ask("a", "query greet --node w")
    assert 'w: "hello" a' in response, response


def checks_report_their_exit_codes(cluster: Cluster) -> None:
    cluster.restart_windows_agent("--service=passing:80,command=exit 0", "--service=warning:80,command=exit 1")
    for status in ["passing", "warning"]:
        shows(client("a", f"services {status}", "--format", "is {status}"), f"is {status}")


def a_lock_explains_a_built_in_command(_: Cluster) -> None:
    error = finish(start(client("w", "lock echo", "--", "echo", "one")), 127)
    assert '"cmd /C"' in error, error
    assert ask("w", "lock echo", "--", "cmd", "/C", "echo", "only", "one") == "only one\n"


def a_lock_returns_an_exit_code_of_32_bits(_: Cluster) -> None:
    # Linux sees only eight bits of the code, so a batch file must print it.
    line = " ".join(client("w", "lock code", "--", "cmd", "/C", "exit", "3010")[1:])
    (PROGRAMS / "code.bat").write_text(f"@{line}\n@echo %errorlevel%\n@exit 0\n", newline="\r\n")
    code = finish(start(["wine", "cmd", "/C", "code.bat"]))
    assert code == "3010\n", code
    ask("a", "lock code --no-wait", "--", "true")


def a_lock_ends_the_orphans_of_its_command(cluster: Cluster) -> None:
    holder = start(client("w", "lock orphan", "--", "worker.exe", "orphan"))
    passes_on_without("orphan", Worker(cluster.listener))
    warning = finish(holder)
    assert "left behind" in warning, warning


def a_lock_that_is_lost_ends_all_processes(cluster: Cluster) -> None:
    holder = start(client("w", "lock lost", "--", "worker.exe", "parent"))
    worker = cluster.worker()
    is_held("lost")
    ask("a", "council release lost")
    passes_on_without("lost", worker)
    finish(holder, 76)


def a_lock_that_is_killed_ends_all_processes(cluster: Cluster) -> None:
    holder = start(client("w", "lock killed", "--", "worker.exe", "parent"))
    worker = cluster.worker()
    holder.kill()
    passes_on_without("killed", worker)


def a_lock_lets_its_command_clean_up_after_ctrl_c(cluster: Cluster) -> None:
    holder = Console(client("w", "lock interrupted", "--", "worker.exe", "work"))
    worker = cluster.worker()
    holder.press_ctrl_c()
    assert worker.receive() == b"i"
    # This outlasts the grace period of 5 s, which must not apply to the command itself.
    finish(start(client("a", "lock interrupted --timeout 7s", "--", "true")), 75)
    assert worker.responds()
    worker.exit(7)
    finish(holder.process, 7)
    ask("a", "lock interrupted --no-wait", "--", "true")


def ctrl_c_makes_the_agent_leave_and_spares_its_handler(cluster: Cluster) -> None:
    ask("a", "event work")
    handler = cluster.worker()
    cluster.windows.press_ctrl_c()
    shows(client("a", "members --state left", "--format", "<{name}>"), "<w>")
    assert handler.responds()
    handler.exit(0)
    finish(cluster.windows.process)
    cluster.windows = cluster.start_windows_agent()


def a_check_that_hangs_ends_with_all_processes(cluster: Cluster) -> None:
    # A survivor would keep the check's pipes open, and with them two threads of the agent.
    cluster.restart_windows_agent("--service=hung:80,command=worker.exe parent")
    for _ in range(3):
        worker = Worker(cluster.listener)
        assert worker.receive() == b""
    shows(client("a", "why hung"), "killed after 2s")


CASES: list[Callable[[Cluster], None]] = [
    the_demo_runs,
    the_store_replicates_in_both_directions,
    dns_finds_a_service_of_linux,
    a_handler_responds_to_a_query,
    a_lock_explains_a_built_in_command,
    a_lock_returns_an_exit_code_of_32_bits,
    a_lock_ends_the_orphans_of_its_command,
    a_lock_that_is_lost_ends_all_processes,
    a_lock_that_is_killed_ends_all_processes,
    a_lock_lets_its_command_clean_up_after_ctrl_c,
    ctrl_c_makes_the_agent_leave_and_spares_its_handler,
    checks_report_their_exit_codes,
    # It comes last, because its check keeps starting workers.
    a_check_that_hangs_ends_with_all_processes,
]


def start_wine() -> None:
    routes = [finish(start(["ip", family, "route"])) for family in ["-4", "-6"]]
    assert routes == ["", ""], f"Wine must run in a network namespace without a route: {routes}"
    Path(ENVIRONMENT["WINEPREFIX"]).mkdir(exist_ok=True)
    # Wine's background processes inherit the streams of their first client, so those cannot be pipes.
    with open(LOGS / "wine.log", "w") as log:
        for words in [["wineserver", "--persistent"], ["wine", "winecfg", "-v", "win10"]]:
            subprocess.run(words, stdin=DEVNULL, stdout=log, stderr=log, env=ENVIRONMENT, check=True, timeout=10 * LIMIT)


def main() -> None:
    cases = [case for case in CASES if FILTER in case.__name__]
    assert cases, f"no case contains {FILTER!r}"
    start_wine()
    cluster = Cluster()
    for case in cases:
        began = time.monotonic()
        case(cluster)
        print(f"{case.__name__.replace('_', ' ')} ({time.monotonic() - began:.1f} s)", flush=True)


if __name__ == "__main__":
    main()
