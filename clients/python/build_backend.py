"""Builds with flit, and adds the migrations. Their SQL is outside this directory, where flit cannot go."""

import json
import os
import runpy
import shutil
import tempfile
from contextlib import chdir, contextmanager
from pathlib import Path

from flit_core import buildapi
from flit_core.buildapi import *  # noqa: F403

PACKAGE = Path("src/outbox_client")


def build_wheel(wheel_directory, config_settings=None, metadata_directory=None):
    destination = os.path.abspath(wheel_directory)
    with _copy_with_sql():
        return buildapi.build_wheel(destination, config_settings, metadata_directory)


def build_sdist(sdist_directory, config_settings=None):
    destination = os.path.abspath(sdist_directory)
    with _copy_with_sql():
        return buildapi.build_sdist(destination, config_settings)


@contextmanager
def _copy_with_sql():
    """Changes to a copy of the project, so that no bundle is left in the checkout to become stale."""
    loader = runpy.run_path(str(PACKAGE / "_packaged_sql.py"))
    bundle = json.dumps(loader["load"]())
    with tempfile.TemporaryDirectory() as copy:
        shutil.copytree(Path.cwd(), copy, ignore=shutil.ignore_patterns(".*", "dist"), dirs_exist_ok=True)
        with chdir(copy):
            (PACKAGE / loader["BUNDLE"].name).write_text(bundle, "utf-8")
            yield
