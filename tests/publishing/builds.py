"""A tagged copy of the checkout, and the files that the release workflow would build from it."""

import hashlib
import io
import json
import os
import re
import shutil
import struct
import subprocess
import sys
import tarfile

from publishing.engine_packages import Options, identify_engine, write_tarball, write_wheel
from publishing.platforms import LINUX_PLATFORMS
from publishing.repository import ROOT

REPOSITORY = "https://github.localhost/Example/outbox"
VERSION = json.loads((ROOT / "clients/typescript/package.json").read_text())["version"]
TAG = f"v{VERSION}"


def elf(machine):
    """A header, one segment that names the dynamic loader, and a symbol version."""
    return struct.pack("<18sH12xQ14xHH6xI", b"\x7fELF\x02\x01", machine, 64, 56, 1, 3) + b"\0GLIBC_2.28\0"


STAND_IN_BINARIES = {
    "x86_64-linux": elf(62),
    "aarch64-linux": elf(183),
    "aarch64-macos": struct.pack("<II", 0xFEEDFACF, 0x0100000C),
}


def output_of(*command, **options):
    return subprocess.check_output(command, text=True, stdin=subprocess.DEVNULL, **options).strip()


def git(clone, *arguments):
    settings = ["user.name=Test", "user.email=test@example.org", "commit.gpgSign=false", "tag.gpgSign=false"]
    return output_of("git", "-C", clone, *(each for one in settings for each in ("-c", one)), *arguments)


def edit(file, pattern, replacement):
    text, count = re.subn(pattern, replacement, file.read_text(), flags=re.M)
    assert count
    file.write_text(text)


def commit_and_tag(clone):
    git(clone, "add", ".")
    git(clone, "commit", "--allow-empty", "-m", "Release")
    git(clone, "tag", "--force", "-m", "Release", TAG)


def copy_checkout(clone):
    for path in git(ROOT, "ls-files", "--cached", "--others", "--exclude-standard").splitlines():
        if os.path.lexists(ROOT / path):
            (clone / path).parent.mkdir(parents=True, exist_ok=True)
            shutil.copy(ROOT / path, clone / path, follow_symlinks=False)
    edit(clone / "CHANGELOG.md", rf"^## {VERSION} .*", f"## {VERSION} (2030-01-01)")
    # No test may know a public registry.
    edit(clone / "scripts/publishing/registries.toml", r'https://[^"]*', "http://127.0.0.1:1")
    git(clone, "init", "-q")
    commit_and_tag(clone)


def run_script(clone, name, *arguments, environment=None):
    """Returns the exit code and the output."""
    result = subprocess.run(
        [sys.executable, clone / "scripts" / name, *arguments],
        env=environment or os.environ | {"REPOSITORY_URL": REPOSITORY},
        stdin=subprocess.DEVNULL,
        stdout=subprocess.PIPE,
        stderr=subprocess.STDOUT,
        text=True,
    )
    print(result.stdout)
    return result.returncode, result.stdout


def package_shared_files(clone, build):
    binary = build / "outbox"
    binary.write_text(f"#!/bin/sh\necho outbox {VERSION}\n")
    binary.chmod(0o755)
    node_modules = f"--node-modules={os.environ['OUTBOX_TEST_NODE_MODULES']}"
    assert run_script(clone, "package-clients", "--public", node_modules, binary, build)[0] == 0
    assert run_script(clone, "package-crates", build)[0] == 0
    binary.unlink()
    (build / "THIRD-PARTY-NOTICES.txt").write_text("notices")


def write_stand_ins(build, platform):
    build.mkdir()
    engine, options = identify_engine(STAND_IN_BINARIES[str(platform)]), Options(VERSION, {}, 1, REPOSITORY)
    write_wheel(build, engine, options)
    write_tarball(build, engine, options)
    (build / f"outbox-{VERSION}-{platform}.tar.gz").write_text(str(platform))
    if platform in LINUX_PLATFORMS:
        (build / f"outbox_{VERSION}_{platform.architecture}.deb").write_text(str(platform))
        write_image(build / f"outbox-{VERSION}-{platform.machine}-image.tar", platform.architecture)


def write_image(path, architecture):
    def add(name, value):
        entry, content = tarfile.TarInfo(name), json.dumps(value).encode()
        entry.size = len(content)
        archive.addfile(entry, io.BytesIO(content))
        return entry.size

    def blob(kind, value):
        digest = hashlib.sha256(json.dumps(value).encode()).hexdigest()
        size, media_type = add(f"blobs/sha256/{digest}", value), f"application/vnd.oci.image.{kind}.v1+json"
        return {"mediaType": media_type, "digest": f"sha256:{digest}", "size": size}

    with tarfile.open(path, "w") as archive:
        config = blob("config", {"architecture": architecture, "os": "linux"})
        manifest = blob("manifest", {"schemaVersion": 2, "config": config, "layers": []})
        add("index.json", {"schemaVersion": 2, "manifests": [manifest]})
        add("oci-layout", {"imageLayoutVersion": "1.0.0"})


def write_checksums(build):
    files = sorted(file.name for file in build.iterdir() if file.name != "SHA256SUMS")
    (build / "SHA256SUMS").write_text(output_of("sha256sum", *files, cwd=build) + "\n")
