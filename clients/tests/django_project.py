"""A copy of examples/django outside the checkout."""

import os
import shutil
import subprocess
import sys
from urllib.parse import urlsplit

from databases import Database
from processes import TIMEOUT
from servers import ROOT


class Project:
    def __init__(self, directory, start, server=None):
        self.directory, self._start = directory / "project", start
        ignored = shutil.ignore_patterns("*.db*", "__pycache__", ".venv", "dist")
        shutil.copytree(ROOT / "examples/django", self.directory, ignore=ignored)
        self.database = Database(self.directory, server, name=None if server else "shop")
        self.environment = {name: value for name, value in os.environ.items() if not name.startswith("PG")}
        self.environment["PYTHONUNBUFFERED"] = "1"
        if server:
            url = urlsplit(self.database.url)
            settings = {
                "HOST": url.hostname,
                "PORT": url.port,
                "USER": url.username,
                "DATABASE": url.path[1:],
            }
            self.environment |= {f"PG{name}": str(value) for name, value in settings.items()}

    def append(self, path, code):
        with open(self.directory / path, "a") as file:
            file.write(code)

    def manage(self, *arguments, code=0, cwd=None):
        options = {"cwd": cwd or self.directory, "env": self.environment, "timeout": TIMEOUT}
        command = [sys.executable, self.directory / "manage.py" if cwd else "manage.py", *arguments]
        process = subprocess.run(command, capture_output=True, text=True, **options)
        output = process.stdout + process.stderr
        assert process.returncode == code, output
        return output

    def shell(self, code):
        return self.manage("shell", "-c", code)

    def start_worker(self, *arguments):
        command = [sys.executable, "manage.py", "outbox_worker", *arguments]
        return self._start(command, cwd=self.directory, env=self.environment, start_new_session=True)
