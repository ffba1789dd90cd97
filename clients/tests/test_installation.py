"""Anyone could register the clients' names, so no documented installation may lead to a registry."""

import os
import re
import shlex
import subprocess
import sys
import venv
from pathlib import Path

from outbox_client._engine_binary import INSTALL_FIX
from processes import TIMEOUT
from servers import ROOT

DIST = Path(os.environ["OUTBOX_TEST_DIST"])
DOCUMENTS = ["README.md", "docs/**/*.md", "bench/README.md", "clients/*/README.md", "examples/*/README.md"]
# A file's name follows a slash, so it does not match.
INSTALL_BY_NAME = re.compile(r"""\b(pip3?|uv|npm) (install|add)\b[^`\n]*[ "']outbox[-_](client|engine)""")


def test_the_readme_command_freezes_to_requirements_that_pypi_cannot_satisfy(tmp_path):
    def pip(arguments):
        command = [sys.executable, "-m", "pip", "--python", tmp_path / "venv", *shlex.split(arguments)]
        return subprocess.check_output(command, cwd=tmp_path, text=True, timeout=TIMEOUT)

    venv.create(tmp_path / "venv", symlinks=True)
    (tmp_path / "dist").symlink_to(DIST)
    pip(re.search(r"^pip (install .*)", (ROOT / "clients/python/README.md").read_text(), re.M)[1])
    client, engine = pip("freeze").splitlines()
    assert client.startswith("outbox-client @ file://")
    assert re.fullmatch(r"outbox-engine==[\d.]+\+bundled", engine)


def test_the_documents_install_the_current_files_and_nothing_by_name():
    texts = {path: path.read_text() for pattern in DOCUMENTS for path in ROOT.glob(pattern)}
    for source, text in {**texts, "INSTALL_FIX": INSTALL_FIX}.items():
        assert not INSTALL_BY_NAME.search(text), source
        for file in re.findall(r"outbox[-_]client-\d[\w.-]*\.(?:whl|tgz)", text):
            assert (DIST / file).exists(), source
