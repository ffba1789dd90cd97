"""The public packages, and the checks that scripts/publish makes before it contacts a registry."""

import json
import os
import re
import shutil
import tarfile
import tomllib
import zipfile
from contextlib import closing

import pytest

from builds import REPOSITORY, TAG, VERSION, commit_and_tag, edit, git, output_of, run_script, write_checksums
from processes import Process
from publishing.crates import read_file
from publishing.platforms import PLATFORMS

FILES_MATCH = "The files of all platforms match"


def publish_without_tokens(clone, dist, tag=TAG):
    code, output = run_script(
        clone, "publish", tag, dist, "--upload", environment={"PATH": os.environ["PATH"]}
    )
    assert code == 1
    assert output.endswith("Nothing was uploaded.\n")
    return output


def rejection(clone, dist, tag=TAG):
    output = publish_without_tokens(clone, dist, tag)
    assert FILES_MATCH not in output
    return output


def test_a_complete_release_passes_the_checks(clone, dist):
    assert FILES_MATCH in publish_without_tokens(clone, dist)


def test_a_wrong_tag_is_rejected(own_clone, dist):
    assert "is not a release tag" in rejection(own_clone, dist, VERSION)
    assert "has no tag v9.9.9" in rejection(own_clone, dist, "v9.9.9")
    git(own_clone, "tag", "v9.9.9")
    assert rejection(own_clone, dist, "v9.9.9").count(f" has {VERSION}") == 6
    commit_and_tag(own_clone)
    assert f"the tag is at {git(own_clone, 'rev-parse', 'HEAD')}" in rejection(own_clone, dist)
    edit(own_clone / "CHANGELOG.md", "2030-01-01", "unreleased")
    commit_and_tag(own_clone)
    assert "CHANGELOG.md has no heading" in rejection(own_clone, dist)


@pytest.mark.parametrize("platform", [str(platform) for platform in PLATFORMS])
def test_a_changed_file_a_missing_file_and_a_missing_platform_are_rejected(clone, own_dist, platform):
    build = own_dist / platform
    (engine,) = build.glob("outbox-engine-*.tgz")
    engine.write_bytes(engine.read_bytes() + b"\0")
    assert f"{engine} is missing or differs from its checksum" in rejection(clone, own_dist)
    engine.unlink()
    write_checksums(build)
    assert f"must list one {engine.name}" in rejection(clone, own_dist)
    shutil.rmtree(build)
    assert f"found 0 builds for the platform {platform}" in rejection(clone, own_dist)


def test_a_build_from_another_source_is_rejected(clone, own_dist):
    source = own_dist / "aarch64-macos/SOURCE"
    edit(source, "/Example/", "/fork/")
    assert "one REPOSITORY_URL" in rejection(clone, own_dist)
    edit(source, "\n", "-dirty\n")
    assert "-dirty, but the tag" in rejection(clone, own_dist)
    source.unlink()
    assert "scripts/release --public" in rejection(clone, own_dist)


def test_the_crates_that_need_a_taken_name_can_be_packaged_but_not_published_directly(clone):
    metadata = json.loads(output_of("cargo", "metadata", "--no-deps", "--format-version=1", cwd=clone))
    packages = metadata["packages"]
    private = {package["name"] for package in packages if package["publish"] == []}
    for package in packages:
        # Packages omit the path dependencies that have no version.
        needed = {each["name"] for each in package["dependencies"] if each["req"] != "*"}
        if needed & {"outbox-postgres", "outbox-relay"}:
            assert package["name"] in private
        if (clone / "crates" / package["name"]).exists():
            assert not needed & private


def test_the_crates_depend_only_on_each_other_and_on_the_locked_packages(clone, dist):
    def checksums(lock):
        return {package["checksum"] for package in tomllib.loads(lock)["package"] if "checksum" in package}

    crates = list(dist.glob("*/*.crate"))
    ours = {output_of("sha256sum", crate).split()[0] for crate in crates}
    allowed = ours | checksums((clone / "Cargo.lock").read_text())
    libraries = set()
    for crate in crates:
        lock = read_file(crate, "Cargo.lock")
        assert checksums(lock) <= allowed
        manifest = tomllib.loads(read_file(crate, "Cargo.toml"))
        for text in [lock, manifest["package"]["description"], read_file(crate, "src/lib.rs")]:
            assert not re.search("outbox-(postgres|relay)", text)
        assert '"sha1"' in read_file(crate, ".cargo_vcs_info.json")
        libraries.add(manifest["lib"]["name"])
    assert libraries == {directory.name.replace("-", "_") for directory in (clone / "crates").iterdir()}


def test_a_crate_that_depends_on_a_taken_name_is_rejected(clone, own_dist, tmp_path):
    crate = own_dist / f"x86_64-linux/outbox-worker-{VERSION}.crate"
    output_of("tar", "-xf", crate, cwd=tmp_path)
    edit(tmp_path / crate.stem / "Cargo.toml", "^package = .*", "")
    output_of("tar", "-czf", crate, crate.stem, cwd=tmp_path)
    write_checksums(crate.parent)
    assert "depends on another project's outbox-postgres" in rejection(clone, own_dist)


def test_registries_accept_the_clients_and_their_links_lead_into_the_repository(clone, dist):
    pages = [read_file(dist / f"x86_64-linux/outbox-schema-{VERSION}.crate", "README.md")]
    for wheel in dist.glob("*/*.whl"):
        metadata = zipfile.Path(wheel, f"{wheel.name.split('-py3')[0]}.dist-info/METADATA").read_text()
        assert not re.search(r"^(Classifier: Private|(Version|Requires-Dist): .*\+)", metadata, re.M)
        pages.append(metadata)
    engines = {}
    for path in dist.glob("*/*.tgz"):
        with tarfile.open(path) as tarball:
            manifest = json.load(tarball.extractfile("package/package.json"))
            assert (manifest.get("private"), manifest["repository"]["url"]) == (None, f"git+{REPOSITORY}.git")
            assert ("bin" in manifest) == (manifest["name"] == "outbox-client")
            if manifest["name"] == "outbox-client":
                wanted = manifest["optionalDependencies"]
                pages.append(tarball.extractfile("package/README.md").read().decode())
            else:
                engines[manifest["name"]] = manifest["version"]
    assert wanted == engines
    links = re.findall(r"\]\(([^)#\s]+\.(?:md|png))", "".join(pages))
    assert links
    for link in links:
        assert (clone / re.fullmatch(f"{REPOSITORY}/(?:blob|raw)/{TAG}/(.*)", link)[1]).is_file()


@pytest.mark.parametrize("directory", ["bin", "node_modules/outbox-engine-linux-x64/bin"])
def test_the_npm_command_passes_arguments_signals_and_the_exit_code(dist, tmp_path, directory):
    client = dist / f"x86_64-linux/outbox-client-{VERSION}.tgz"
    output_of("tar", "-xf", client, cwd=tmp_path)
    launcher = (
        tmp_path / "package" / json.loads((tmp_path / "package/package.json").read_text())["bin"]["outbox"]
    )
    launcher.chmod(0o755)
    (tmp_path / "outbox").symlink_to(launcher)
    (tmp_path / "node").symlink_to(shutil.which("node"))
    environment = {"PATH": f"{tmp_path}:{tmp_path}/bin"}
    with closing(Process(["outbox"], env=environment)) as command:
        assert (command.wait(), "the outbox binary was not found" in command.output) == (1, True)
    binary = tmp_path / directory.replace("x64", output_of("node", "-p", "process.arch")) / "outbox"
    binary.parent.mkdir(parents=True)
    binary.write_text(
        '#!/bin/sh\ntrap "exit 7" TERM\necho "[$2]"\nwhile [ $1 = run ]; do /bin/sleep 0.1; done'
    )
    binary.chmod(0o755)
    with closing(Process(["outbox", "run", "a b"], env=environment)) as command:
        command.wait_for("[a b]")
        assert command.stop() == 7
