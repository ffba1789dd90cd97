"""Runs the first example of each guide in an empty directory. CONTRIBUTING.md describes the markup."""

import os
import re
import shutil
import signal
import subprocess
import sys
from collections import defaultdict
from contextlib import ExitStack, suppress
from pathlib import Path
from urllib.parse import urlsplit

import pytest

from processes import TIMEOUT, free_port
from servers import RELAY_ENVIRONMENT, ROOT, postgres_server
from sources import MySqlSource

DOCS = ROOT / "docs"
GUIDES = re.findall(r"- \[.*\]\((.*)\)", (DOCS / "SUMMARY.md").read_text().split("\n# Languages\n")[0])
# The last has no commands, and the others need a package or a cluster.
NOT_RUN = ["install.md", "kubernetes.md", "../deploy/helm/outbox/README.md", "comparison.md"]
# The other pages for languages have tests of their own.
PAGES = [page for page in GUIDES if page not in NOT_RUN]
PAGES += ["jobs/http.md", "reference/security.md", "../examples/bridge/README.md"]

PORT = re.compile(r"\b(6380|80\d\d|946[4-9])\b")
STEP = re.compile(
    r"^```(?P<language>[^\n]*)\n(?P<code>.*?)^```$|^<!-- prints: (?P<output>[^\n]*) -->$", re.S | re.M
)


class Terminal:
    """One shell, which exits at the first command that fails."""

    def __init__(self, shell, scripts):
        self._shell, self._scripts, self._offset = shell, scripts, 0

    def run(self, commands):
        commands = re.sub(r"^pip install .*", "", commands, flags=re.M)
        commands = re.sub(r"# keeps running$", "&", commands, flags=re.M)
        commands = re.sub(r"# exits with (\d+)$", r"&& exit 1 || [ $? = \1 ]", commands, flags=re.M)
        script = self._scripts / "block"
        script.write_text(commands)
        self._offset = len(self._shell.output)
        self._shell.popen.stdin.write(f"source '{script}' </dev/null; rm '{script}'\n".encode())
        self._shell.popen.stdin.flush()
        self._shell.wait_until(lambda: not script.exists())

    def wait_for(self, text):
        self._shell.wait_until(lambda: text in self._shell.output[self._offset :])


def first_example(page):
    text = (DOCS / page).read_text()
    checks = [step for step in STEP.finditer(text) if step["output"]]
    assert checks, f"{page} has no `<!-- prints: TEXT -->` after its first example"
    return text[: checks[-1].end()]


def follow(example, terminal, directory):
    for step in STEP.finditer(example):
        prose = re.sub(r"<!--.*-->", "", example[: step.start()]).rstrip().split("\n\n")[-1]
        if step["output"]:
            terminal.wait_for(step["output"])
        elif saved := re.search(r"\b[Ss]ave\b.*?\bas\s+`([^`]+)`", prose, re.S):
            path = directory / saved[1]
            assert path.is_relative_to(directory)
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(step["code"])
        elif step["language"] != "text":
            assert step["language"] == "bash", f"this block is neither saved nor run:\n{step['code']}"
            terminal.run(step["code"])


def kill_group(process):
    with suppress(ProcessLookupError):
        os.killpg(process.popen.pid, signal.SIGKILL)


@pytest.mark.parametrize("page", PAGES)
def test_the_first_example_of_the_guide_runs(page, tmp_path, start):
    run_example(first_example(page), tmp_path, start)


@pytest.mark.parametrize("database", ["sqlite", "mysql"])
def test_the_django_guide_runs(request, database, tmp_path, start):
    other = "SQLite" if database == "mysql" else "MySQL and MariaDB"
    example, count = re.subn(rf"(?ms)^### {other}\n.*?(?=^##)", "", first_example("jobs/django.md"))
    assert count == 1
    if database == "mysql":
        source = MySqlSource(request.getfixturevalue("mysql"), migrated=False)
        source.query("CREATE USER guide@'127.0.0.1' IDENTIFIED BY 'secret'")
        source.query("GRANT ALL ON *.* TO guide@'127.0.0.1'")
        example = example.replace('"shop", "USER": "shop"', f'"{source.name}", "USER": "guide"')
        example = example.replace('"PORT": 3306', f'"PORT": {source.server.port}')
        assert "3306" not in example
    run_example(example, tmp_path, start)


def run_example(example, tmp_path, start):
    directory, programs = tmp_path / "empty", tmp_path / "bin"
    directory.mkdir()
    programs.mkdir()
    (programs / "outbox").symlink_to(os.environ["OUTBOX_BIN"])
    # A person types slowly enough to miss the brief locks of a starting process.
    sqlite = f"#!/bin/sh\nexec {shutil.which('sqlite3')} -cmd '.timeout {TIMEOUT * 1000}' \"$@\"\n"
    (programs / "sqlite3").write_text(sqlite)
    (programs / "sqlite3").chmod(0o755)
    ports = defaultdict(lambda: str(free_port()))
    example = PORT.sub(lambda port: ports[port[0]], example)
    example = example.replace("/usr/share/doc/outbox", str(ROOT))
    environment = RELAY_ENVIRONMENT | {
        "PATH": f"{programs}:{Path(sys.executable).parent}:{os.environ['PATH']}",
        "OUTBOX_HTTP__LISTEN": f"127.0.0.1:{ports['9464']}",
        "PYTHONUNBUFFERED": "1",
        "PYTHONDONTWRITEBYTECODE": "1",
    }
    with ExitStack() as stack:
        # Guides choose the names of their databases and roles, so they cannot share a server.
        if re.search(r"\b(createdb|psql)\b", example):
            server = urlsplit(stack.enter_context(postgres_server()))
            environment |= {"PGHOST": server.hostname, "PGPORT": str(server.port), "PGUSER": server.username}
            example = example.replace("host=/var/run/postgresql", f"host={server.hostname}")
        options = {"cwd": directory, "env": environment, "stdin": subprocess.PIPE, "start_new_session": True}
        shell = start(["bash", "-e"], **options)
        stack.enter_context(shell.popen.stdin)
        stack.callback(kill_group, shell)
        follow(example, Terminal(shell, tmp_path), directory)
