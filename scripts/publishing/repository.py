"""The project's public repository, and links into it."""

import os
import posixpath
import re
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
# Matching code blocks too keeps text such as `handlers[name](job)` from counting as a link.
CODE_OR_LINK = re.compile(r"^ *```.*?^ *```|(?<=\]\()(?!\w+:)(?P<path>[^)#\s]+)", re.S | re.M)


def repository_url() -> str:
    url = os.environ.get("REPOSITORY_URL", "")
    if not re.fullmatch(r"https://[\w.-]+/[\w.-]+/[\w.-]+(?<!\.git)", url, re.ASCII):
        sys.exit(
            f"REPOSITORY_URL is {url!r}: set it to the repository's web page, as https://HOST/OWNER/NAME"
        )
    return url


def with_absolute_links(source: Path, page: str, repository: str, version: str) -> str:
    """Returns a Markdown page for a registry, which has none of the files that the page links to."""

    def relink(match: re.Match[str]) -> str:
        if not match["path"]:
            return match[0]
        path = posixpath.normpath(posixpath.join(posixpath.dirname(page), match["path"]))
        return f"{repository}/{'raw' if path.endswith('.png') else 'blob'}/v{version}/{path}"

    return CODE_OR_LINK.sub(relink, (source / page).read_text("utf-8"))


def replace_in(file: Path, old: str, new: str) -> None:
    """Edits the copy of a manifest. Fails if the manifest has changed so that the edit would be lost."""
    text = file.read_text("utf-8")
    if text.count(old) != 1:
        sys.exit(f"cannot prepare {file}: it must contain {old!r} exactly once")
    file.write_text(text.replace(old, new), "utf-8")


if __name__ == "__main__":
    print(repository_url())
