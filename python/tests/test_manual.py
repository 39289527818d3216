import re
import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
BLOCKS = re.compile(r"```python\n(.*?)```\n(?:\n```text\n(.*?)```)?", re.DOTALL)
PAGES = [page for page in [ROOT / "README.md", *sorted(ROOT.glob("docs/**/*.md"))] if BLOCKS.search(page.read_text())]
# test_servers.py runs this one.
PAGES.remove(ROOT / "docs/guides/python-servers.md")


@pytest.mark.parametrize("page", PAGES, ids=lambda page: page.name)
def test_the_examples_of_a_page_print_what_it_shows(page, mingle_agent, tmp_path):
    """The blocks of a page are one program. A block of text after one has its output."""
    blocks = BLOCKS.findall(page.read_text())
    (tmp_path / "test_page.py").write_text("".join(code for code, _ in blocks))
    options = {"cwd": tmp_path, "stdout": subprocess.PIPE, "text": True, "check": True, "timeout": 100}
    assert subprocess.run([sys.executable, "test_page.py"], **options).stdout == "".join(output for _, output in blocks)
    for code in (code for code, _ in blocks if "def test_" in code):
        (tmp_path / "test_page.py").write_text(code)
        subprocess.run([sys.executable, "-m", "pytest", "test_page.py"], **options)
