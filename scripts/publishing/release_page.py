"""Uploads the files to the repository's release page, which stays a draft until it is complete."""

import json
from collections.abc import Iterator
from functools import partial
from pathlib import Path
from urllib.parse import urlsplit

from .commands import ReleaseError, look_up, run
from .release import Release, sha256
from .repository import with_absolute_links
from .uploads import Upload, upload_once


def release_page(release: Release, work: Path) -> Iterator[Upload]:
    def gh(action: str, *arguments: str | Path) -> list[str | Path]:
        return ["gh", "release", action, release.tag, "--repo", release.repository, *arguments]

    check_pushed_tag(release)
    found = look_up(*gh("view", "--json", "isDraft,assets"), missing=["release not found"])
    page = json.loads(found or '{"isDraft": true, "assets": []}')
    notes = write_notes(release, work)
    create = gh("create", "--draft", "--verify-tag", "--title", release.version, "--notes-file", notes)
    yield Upload("the draft of the release page", found is not None, partial(run, *create))

    files = [file for file in release.find("*") if file.suffix != ".crate"]
    checksums = work / "SHA256SUMS"
    checksums.write_text("".join(f"{sha256(file)}  {file.name}\n" for file in files))
    # An interrupted upload can leave an incomplete asset, which --clobber replaces.
    published = {each["name"]: each["digest"] for each in page["assets"] if each["state"] == "uploaded"}
    if not page["isDraft"] and checksums.name not in published:
        raise ReleaseError(f"the page of {release.tag} is published without its files: make it a draft again")
    for file in [*files, checksums]:
        name, send = f"{file.name} on the release page", partial(run, *gh("upload", "--clobber", file))
        yield upload_once(name, f"sha256:{sha256(file)}", published.get(file.name), send)
    yield Upload("the release page", not page["isDraft"], partial(run, *gh("edit", "--draft=false")))


def check_pushed_tag(release: Release) -> None:
    url = urlsplit(release.repository)
    path = f"repos{url.path}/commits/tags/{release.tag}"
    pushed = look_up("gh", "api", "--hostname", url.netloc, path, missing=["HTTP 404", "HTTP 422"])
    if not pushed or json.loads(pushed)["sha"] != release.commit:
        raise ReleaseError(f"{release.repository} has no tag {release.tag} at {release.commit}: push the tag")


def write_notes(release: Release, work: Path) -> Path:
    changelog = with_absolute_links(release.source, "CHANGELOG.md", release.repository, release.version)
    section = next(each for each in changelog.split("\n## ") if each.startswith(f"{release.version} ("))
    notes = work / "notes.md"
    notes.write_text(section.partition("\n")[2], "utf-8")
    return notes
