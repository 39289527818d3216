"""Generates the blocking client from the one for asyncio. With --check, it fails if that is out of date."""

import subprocess
import sys
import tempfile
from pathlib import Path

import unasync

PACKAGE = Path(__file__).parents[1] / "src/mingle_client"
HEAD = "# Generated. Change the file in ../_async, and run tools/blocking.py.\n"
CLASSES = [
    "Client",
    "Connection",
    "Flag",
    "Generator",
    "HTTPTransport",
    "Job",
    "Lease",
    "Loan",
    "Pool",
    "Services",
    "Store",
    "Watch",
]
NAMES = {f"Async{name}": name for name in CLASSES} | {
    "aclose": "close",
    "aclosing": "closing",
    "aiter_raw": "iter_raw",
    "anext": "next",
    "aread": "read",
    "async_complete": "complete",
    "async_finish": "finish",
    "async_settle": "settle",
    "async_sleep": "sleep",
    "handle_async_request": "handle_request",
    "AsyncWatch[T]": "Watch[T]",
}


def ruff(text: str, target: Path, *arguments: str) -> str:
    command = [sys.executable, "-m", "ruff", *arguments, "--quiet", "--stdin-filename", str(target)]
    return subprocess.run(command, input=text, stdout=subprocess.PIPE, text=True, check=True).stdout


def main() -> None:
    sources = sorted((PACKAGE / "_async").glob("[a-z]*.py"))
    with tempfile.TemporaryDirectory() as folder:
        unasync.unasync_files([str(it) for it in sources], [unasync.Rule(str(PACKAGE / "_async"), folder, NAMES)])
        for source in sources:
            target, text = PACKAGE / "_sync" / source.name, HEAD + Path(folder, source.name).read_text()
            text = ruff(ruff(text, target, "check", "--fix-only", "--select=I"), target, "format")
            if sys.argv[1:] != ["--check"]:
                target.write_text(text)
            elif target.read_text() != text:
                sys.exit(f"{target} is out of date; run tools/blocking.py")


if __name__ == "__main__":
    main()
