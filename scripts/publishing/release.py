"""Collects the files of a release, and checks them against its tag. This needs no network."""

import fnmatch
import hashlib
import json
import re
import shutil
import tomllib
from dataclasses import dataclass
from pathlib import Path

from .commands import ReleaseError, run
from .crates import check_dependencies, public_names
from .platforms import LINUX_PLATFORMS, PLATFORMS, Platform
from .repository import ROOT


@dataclass
class Release:
    version: str
    commit: str
    repository: str
    # A copy of the repository at the tag.
    source: Path
    # The directory with the checked files of all platforms.
    files: Path

    @property
    def tag(self) -> str:
        return f"v{self.version}"

    def find(self, *patterns: str) -> list[Path]:
        return [file for pattern in patterns for file in sorted(self.files.glob(pattern))]


def sha256(file: Path) -> str:
    return hashlib.sha256(file.read_bytes()).hexdigest()


def collect(tag: str, directory: Path, work: Path) -> Release:
    if not re.fullmatch(r"v\d+\.\d+\.\d+", tag):
        raise ReleaseError(f"{tag!r} is not a release tag: use the form v1.2.3")
    if not run("git", "-C", ROOT, "tag", "--list", tag):
        raise ReleaseError(f"this clone has no tag {tag}: correct the tag, or run git fetch --tags")
    version, commit = tag[1:], run("git", "-C", ROOT, "rev-parse", f"refs/tags/{tag}^{{commit}}").strip()
    source, files = work / "source", work / "files"
    run("git", "-C", ROOT, "archive", "--prefix=source/", "--output", work / "source.tar", commit)
    run("tar", "-xf", work / "source.tar", "-C", work)
    check_versions(source, version)

    builds = {platform: find_build(directory, version, platform) for platform in PLATFORMS}
    repositories = {read_repository(build, commit) for build in builds.values()}
    if len(repositories) > 1:
        raise ReleaseError(f"the files are for {sorted(repositories)}: build them with one REPOSITORY_URL")
    files.mkdir()
    for platform, build in builds.items():
        copy_checked(build, platform_files(version, platform), files)
    copy_checked(builds[PLATFORMS[0]], shared_files(version, source), files)
    release = Release(version, commit, repositories.pop(), source, files)
    check_dependencies(release.find("*.crate"), source)
    return release


def check_versions(source: Path, version: str) -> None:
    def read(path: str) -> str:
        return (source / path).read_text("utf-8")

    python = tomllib.loads(read("clients/python/pyproject.toml"))["project"]
    (engine,) = python["optional-dependencies"]["engine"]
    chart = dict(re.findall(r'^(\w+): "?([^"\n]*)', read("deploy/helm/outbox/Chart.yaml"), re.M))
    versions = {
        "Cargo.toml": tomllib.loads(read("Cargo.toml"))["workspace"]["package"]["version"],
        "pyproject.toml": python["version"],
        "the Python client's engine extra": engine.removeprefix("outbox-engine==").removesuffix("+bundled"),
        "package.json": json.loads(read("clients/typescript/package.json"))["version"],
        "the chart's version": chart["version"],
        "the chart's appVersion": chart["appVersion"],
    }
    problems = [f"{place} has {found}" for place, found in versions.items() if found != version]
    if not re.search(rf"^## {re.escape(version)} \(\d{{4}}-\d\d-\d\d\)$", read("CHANGELOG.md"), re.M):
        problems.append(f'CHANGELOG.md has no heading "## {version} (YYYY-MM-DD)"')
    if problems:
        raise ReleaseError(f"at the tag v{version}, {', '.join(problems)}: tag a commit in which they agree")


def platform_files(version: str, platform: Platform) -> list[str]:
    linux = [
        f"outbox_{version}_{platform.architecture}.deb",
        f"outbox-{version}-{platform.machine}-image.tar",
    ]
    return [
        f"outbox-{version}-{platform}.tar.gz",
        f"outbox_engine-{version}-py3-none-{platform.wheel_pattern}.whl",
        f"outbox-engine-{platform.npm}-{version}.tgz",
        *(linux if platform in LINUX_PLATFORMS else []),
    ]


def shared_files(version: str, source: Path) -> list[str]:
    return [
        f"outbox_engine-{version}-py3-none-any.whl",
        f"outbox_client-{version}-py3-none-any.whl",
        f"outbox-client-{version}.tgz",
        "THIRD-PARTY-NOTICES.txt",
        *(f"{name}-{version}.crate" for name in public_names(source).values()),
    ]


def find_build(directory: Path, version: str, platform: Platform) -> Path:
    pattern = f"*/outbox-{version}-{platform}.tar.gz"
    archives = list(directory.glob(pattern))
    if len(archives) != 1:
        raise ReleaseError(
            f"found {len(archives)} builds for the platform {platform}, as {directory / pattern}: "
            "put one build of each platform into a subdirectory of its own"
        )
    return archives[0].parent


def read_repository(build: Path, commit: str) -> str:
    if not (build / "SOURCE").exists():
        raise ReleaseError(f"{build} has no file SOURCE: build it with scripts/release --public")
    repository, _, built = (build / "SOURCE").read_text().strip().partition(" ")
    if built != commit:
        raise ReleaseError(
            f"{build} was built from {built}, but the tag is at {commit}: build a clone of the tag"
        )
    return repository


def copy_checked(build: Path, patterns: list[str], destination: Path) -> None:
    listed = re.findall(r"^(\w{64})  (.+)$", (build / "SHA256SUMS").read_text(), re.M)
    for checksum, name in listed:
        if not (build / name).is_file() or sha256(build / name) != checksum:
            raise ReleaseError(f"{build / name} is missing or differs from its checksum: download it again")
    for pattern in patterns:
        names = fnmatch.filter([name for _, name in listed], pattern)
        if len(names) != 1:
            raise ReleaseError(
                f"{build}/SHA256SUMS must list one {pattern}: run scripts/release --public again"
            )
        shutil.copy(build / names[0], destination)
