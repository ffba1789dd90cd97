import os
import shutil

import pytest

from builds import (
    REPOSITORY,
    copy_checkout,
    edit,
    git,
    package_shared_files,
    write_checksums,
    write_stand_ins,
)
from publishing.platforms import PLATFORMS


@pytest.fixture(scope="session")
def clone(tmp_path_factory):
    directory = tmp_path_factory.mktemp("clone")
    copy_checkout(directory)
    return directory


@pytest.fixture(scope="session")
def dist(clone, tmp_path_factory):
    """The binaries are stand-ins, except for x86-64 if OUTBOX_TEST_RELEASE names a real build."""
    directory, commit = tmp_path_factory.mktemp("dist"), git(clone, "rev-parse", "HEAD")
    real = os.environ.get("OUTBOX_TEST_RELEASE")
    for platform in PLATFORMS:
        build = directory / str(platform)
        if real and platform.machine == "x86_64":
            shutil.copytree(real, build)
            edit(build / "SOURCE", r" [0-9a-f]{40}(-dirty)?$", f" {commit}")
        else:
            write_stand_ins(build, platform)
            (build / "SOURCE").write_text(f"{REPOSITORY} {commit}\n")
            if platform.machine == "x86_64":
                package_shared_files(clone, build)
        write_checksums(build)
    return directory


@pytest.fixture
def own_dist(dist, tmp_path):
    yield shutil.copytree(dist, tmp_path / "dist")
    shutil.rmtree(tmp_path / "dist")


@pytest.fixture
def own_clone(clone, tmp_path):
    git(tmp_path, "clone", "-q", clone, "clone")
    return tmp_path / "clone"
