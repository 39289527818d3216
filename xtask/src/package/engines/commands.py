"""Runs programs, and waits for conditions."""

import subprocess
import tempfile
import time
from collections.abc import Callable
from pathlib import Path

Word = str | Path


def run(*words: Word, text: str = "") -> str:
    """Returns the standard output of a program, or raises `ChildProcessError` with all of its output."""
    # With pipes, this would also wait for the daemons that a container engine leaves behind.
    with tempfile.TemporaryFile("w+") as output, tempfile.TemporaryFile("w+") as errors:
        code = subprocess.run(words, input=text, stdout=output, stderr=errors, text=True, timeout=300).returncode
        output.seek(0)
        errors.seek(0)
        if code != 0:
            raise ChildProcessError(f"{' '.join(map(str, words))} exited with {code}: {errors.read()}{output.read()}")
        return output.read()


def start(log: Path, *words: Word) -> "subprocess.Popen[bytes]":
    """Starts a program, which ends with the caller's process namespace at the latest."""
    with log.open("w") as file:
        return subprocess.Popen(words, stdin=subprocess.DEVNULL, stdout=file, stderr=file)


def failure(action: Callable[[], str]) -> str:
    """Returns the output of a program that fails, or an empty string if the program succeeds."""
    try:
        action()
    except ChildProcessError as error:
        return str(error).partition(" exited with ")[2]
    return ""


def until(what: str, holds: Callable[[], object], seconds: int = 120) -> None:
    """Waits for a true result. A command or a request that fails counts as false."""
    end = time.monotonic() + seconds
    while True:
        try:
            if last := holds():
                return
        except OSError as error:
            last = error
        if time.monotonic() > end:
            raise AssertionError(f"not within {seconds} s: {what}; the last result was {last}")
        time.sleep(0.5)
