"""The client without the parts of the standard library that Windows lacks."""

import subprocess
import sys

PROGRAM = """
import os, socket, time
for module, names in [(time, "CLOCK_BOOTTIME CLOCK_MONOTONIC clock_gettime"), (socket, "AF_UNIX"), (os, "fork getuid")]:
    for name in names.split():
        delattr(module, name)
import mingle_client
from mingle_client import _clock
print(_clock.now() > 0)
"""


def test_the_client_imports_and_has_a_clock():
    assert subprocess.check_output([sys.executable, "-c", PROGRAM], text=True) == "True\n"
