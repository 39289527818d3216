"""Prepares the builds of images, which need no registry."""

import re
import shutil
from pathlib import Path

from commands import run

CONTAINERFILE = "deploy/container/Containerfile"


def prepare(source: Path, agent: Path, notices: Path, context: Path) -> Path:
    """Creates a build context for the Containerfile of `source`, in which ready files replace the first stage."""
    shutil.copytree(source / "deploy/container", context / "deploy/container")
    for licence in source.glob("LICENSE-*"):
        shutil.copy(licence, context)
    (context / "out/state").mkdir(parents=True)
    for notice in notices.glob("*.gz"):
        shutil.copy(notice, context / "out")
    run("strip", "-o", context / "out/mingle", agent)
    _, start, stage = (source / CONTAINERFILE).read_text().partition("\nFROM scratch\n")
    if copy_libraries(agent, context / "libraries"):
        stage += "COPY libraries /\n"
    (context / CONTAINERFILE).write_text(f"FROM scratch AS build\nCOPY out /out{start}{stage}")
    return context


def copy_libraries(program: Path, root: Path) -> bool:
    """Copies the shared libraries of a program, and returns whether it needs any."""
    if "(NEEDED)" not in run("readelf", "--dynamic", program):
        return False
    root.mkdir(exist_ok=True)
    run("cp", "--parents", "--target-directory", root, *re.findall(r"/\S+", run("ldd", program)))
    return True
