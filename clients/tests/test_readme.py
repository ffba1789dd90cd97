"""Runs the first example of each README, without a configuration file or a separate relay."""

import os
import re
import shutil
import sqlite3
import subprocess
import sys
from contextlib import closing

import pytest

from processes import TIMEOUT
from servers import RELAY_ENVIRONMENT, ROOT
from sources import MySqlSource

ENVIRONMENT = RELAY_ENVIRONMENT | {"PYTHONUNBUFFERED": "1"}


def run_first_example(language, directory, start, program, environment=ENVIRONMENT):
    readme = (ROOT / "clients" / language / "README.md").read_text()
    introduction = readme.split("\n## ")[1]
    example = re.search(r"^```(?:python|js)\n(.*?)^```", introduction, re.S | re.M)[1]
    assert len(example.splitlines()) <= 20
    (directory / re.search(r"`(\w+\.(?:py|mjs))`", introduction)[1]).write_text(example)
    commands = re.findall(r"^(pip|npm|python|node) ([^#\n]*)", introduction, re.M)
    assert len(commands) <= 3
    *setup, work = ([*program, *rest.split()] for name, rest in commands if name in ("python", "node"))
    for command in setup:
        subprocess.run(command, cwd=directory, env=environment, check=True, timeout=TIMEOUT)
    worker = start(work, cwd=directory, env=environment)
    worker.wait_for("Welcome, a@example.org")
    assert worker.stop() == 0
    with closing(sqlite3.connect(directory / "app.db")) as conn:
        assert conn.execute("SELECT status FROM outbox_tasks").fetchall() == [("PUBLISHED",)]


@pytest.mark.basics
def test_the_readme_example_runs(language, node_app, tmp_path, start):
    if language == "typescript":
        (tmp_path / "node_modules").symlink_to(node_app / "node_modules")
    run_first_example(language, tmp_path, start, [sys.executable if language == "python" else "node"])


def test_the_python_client_runs_from_its_source_tree(tmp_path, start):
    (tmp_path / "outbox").symlink_to(os.environ["OUTBOX_BIN"])
    # The option -S hides the installed packages, so the binary comes from PATH.
    environment = ENVIRONMENT | {"PYTHONPATH": str(ROOT / "clients/python/src"), "PATH": str(tmp_path)}
    run_first_example("python", tmp_path, start, [sys.executable, "-BS"], environment)


def test_the_python_readme_delivers_an_event_with_a_relay_and_with_a_worker(tmp_path, start):
    readme = (ROOT / "clients/python/README.md").read_text()
    blocks = re.compile(r"^```\w+\n(.*?)^```", re.S | re.M)
    program, config, commands, app = blocks.findall(readme.split("\n## Deliver an event\n")[1])[:4]
    (tmp_path / "orders.py").write_text(program)
    (tmp_path / "outbox.toml").write_text(config)
    (tmp_path / "jobs.py").write_text(re.sub(r"app = .*", app, blocks.search(readme)[1]))
    environment = ENVIRONMENT | {"PATH": f"{os.path.dirname(sys.executable)}:{os.environ['PATH']}"}
    with_worker = commands.replace("outbox run", "python -m outbox_client worker jobs:app")
    for events, script in enumerate([commands, with_worker], 1):
        shell = start(["bash", "-ec", script], cwd=tmp_path, env=environment)
        assert (shell.wait(), shell.output.count('{"total_cents":4200}')) == (0, events)


def test_the_python_readme_consumes_an_event_once_and_passes_its_own_test(tmp_path, start):
    readme = (ROOT / "clients/python/README.md").read_text()
    for name, code in re.findall(r"Save [^\n]*? as `([\w.]+)`.*?```\w+\n(.*?)```", readme, re.S):
        (tmp_path / name).write_text(code)
    environment = ENVIRONMENT | {"PATH": f"{os.path.dirname(sys.executable)}:{os.environ['PATH']}"}
    script = "python orders.py; outbox run --once; python consumer.py; python consumer.py; python -m pytest"
    shell = start(["bash", "-ec", script], cwd=tmp_path, env=environment)
    assert shell.wait() == 0, shell.output
    with closing(sqlite3.connect(tmp_path / "billing.db")) as conn:
        assert conn.execute("SELECT cents FROM revenue").fetchall() == [(4200,)]


def test_the_python_readme_runs_a_job_on_mysql(mysql, tmp_path, start):
    source = MySqlSource(mysql, migrated=False)
    user = "readme@localhost"
    source.run_script(f"CREATE USER {user} IDENTIFIED BY 'secret'; GRANT ALL ON {source.name}.* TO {user}")
    section = (ROOT / "clients/python/README.md").read_text().split("\n## MySQL and MariaDB\n")[1]
    program, commands = re.findall(r"^```\w+\n(.*?)^```", section, re.S | re.M)[:2]
    program = re.sub(r'app(?=[:"])', "readme", program).replace("3306", str(mysql.port))
    (tmp_path / "shop.py").write_text(program.replace('shop"', f'{source.name}"'))
    environment = ENVIRONMENT | {"PATH": f"{os.path.dirname(sys.executable)}:{os.environ['PATH']}"}
    shell = start(["bash", "-ec", commands], cwd=tmp_path, env=environment)
    assert (shell.wait(), shell.output.count("Welcome, a@example.org"), source.count()) == (0, 1, 0)


def test_the_python_client_installs_and_runs_from_a_git_url(tmp_path, start):
    repository, site, programs = tmp_path / "repository", tmp_path / "site", tmp_path / "bin"
    sources = ["clients/python", "clients/migrations", "migrations"]
    for path in [*sources, "crates/outbox-postgres/src/sql", "crates/outbox-sqlite/src/sql"]:
        shutil.copytree(ROOT / path, repository / path, ignore=shutil.ignore_patterns(".*", "__pycache__"))
    git = ["git", "-C", repository, "-c", "user.name=Test", "-c", "user.email=test@example.org"]
    for arguments in [["init"], ["add", "."], ["commit", "--no-gpg-sign", "-m", "Add the client"]]:
        subprocess.run([*git, *arguments], check=True, stdout=subprocess.DEVNULL)
    url = f"git+{repository.as_uri()}#subdirectory=clients/python"
    pip = [sys.executable, "-m", "pip", "install", "-q", "--no-index", "--no-build-isolation"]
    subprocess.run([*pip, "--target", site, url], check=True, timeout=TIMEOUT)
    shutil.rmtree(repository)
    programs.mkdir()
    (programs / "outbox").symlink_to(os.environ["OUTBOX_BIN"])
    # The option -S hides the installed packages, so the binary comes from PATH.
    environment = ENVIRONMENT | {"PYTHONPATH": str(site), "PATH": str(programs)}
    run_first_example("python", tmp_path, start, [sys.executable, "-S"], environment)
