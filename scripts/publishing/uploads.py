"""The steps of publishing, and their destinations."""

import tomllib
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from .commands import ReleaseError


@dataclass
class Registries:
    """There are no defaults, so that a rehearsal cannot reach a public registry by omitting a setting."""

    cargo: str
    python: str
    python_upload: str
    npm: str
    images: str
    former_repositories: list[str]


def read_registries(file: Path) -> Registries:
    try:
        return Registries(**tomllib.loads(file.read_text("utf-8")))
    except (TypeError, tomllib.TOMLDecodeError) as error:
        raise ReleaseError(f"{file} must have the same settings as registries.toml: {error}") from None


@dataclass
class Upload:
    name: str
    is_done: bool
    send: Callable[[], object]


def upload_once(
    name: str, checksum: str, published_checksum: str | None, send: Callable[[], object]
) -> Upload:
    if published_checksum not in (None, checksum):
        raise ReleaseError(
            f"{name} is already published with the checksum {published_checksum}, "
            f"but this file has {checksum}: use the files of the first run, or release a new version"
        )
    return Upload(name, published_checksum is not None, send)
