"""Checks that both clients still have every public name that is recorded in tests/released."""

import subprocess
import sys
from pathlib import Path

from processes import TIMEOUT
from servers import ROOT


def test_released_names_still_exist(language, node_app):
    if language == "python":
        command = [sys.executable, Path(__file__).with_name("python_names.py")]
    else:
        command = ["node", node_app / "tests/names.js"]
    current = set(subprocess.check_output(command, text=True, timeout=TIMEOUT).splitlines())
    released = set((ROOT / f"tests/released/interfaces/{language}.txt").read_text().splitlines())
    assert released
    assert sorted(released - current) == []
