"""Reads packaged crates."""

import tarfile
import tomllib
from pathlib import Path
from typing import Any

from .commands import ReleaseError

DEPENDENCY_TABLES = {"normal": "dependencies", "dev": "dev-dependencies", "build": "build-dependencies"}


def public_names(source: Path) -> dict[str, str]:
    """Returns each crate's name in the registry, by its name in the repository."""
    renamed = tomllib.loads((source / "Cargo.toml").read_text("utf-8"))["workspace"]["metadata"][
        "public-names"
    ]
    names = sorted(manifest.parent.name for manifest in source.glob("crates/*/Cargo.toml"))
    return {name: renamed.get(name, name) for name in names}


def read_file(crate: Path, path: str) -> str:
    with tarfile.open(crate) as archive:
        file = archive.extractfile(f"{crate.stem}/{path}")
        assert file
        return file.read().decode()


def read_metadata(crate: Path) -> dict[str, Any]:
    """Returns what the chapter "Registry Web API" of the Cargo Book requires for an upload."""
    manifest = tomllib.loads(read_file(crate, "Cargo.toml"))
    package = manifest["package"]
    dependencies = [
        {
            "name": dependency.get("package", name),
            "explicit_name_in_toml": name if "package" in dependency else None,
            "version_req": dependency["version"],
            "features": dependency.get("features", []),
            "optional": dependency.get("optional", False),
            "default_features": dependency.get("default-features", True),
            "target": target,
            "kind": kind,
        }
        for target, tables in [(None, manifest), *manifest.get("target", {}).items()]
        for kind, table in DEPENDENCY_TABLES.items()
        for name, dependency in tables.get(table, {}).items()
    ]
    return {
        **{key: package[key] for key in ("name", "description", "license", "repository")},
        **{key: package.get(key, []) for key in ("authors", "keywords", "categories")},
        "vers": package["version"],
        "rust_version": package["rust-version"],
        "deps": dependencies,
        "features": manifest.get("features", {}),
        "readme": read_file(crate, package["readme"]),
        "readme_file": package["readme"],
    }


def check_dependencies(crates: list[Path], source: Path) -> None:
    foreign = {name for name, public in public_names(source).items() if public != name}
    for crate in crates:
        for dependency in read_metadata(crate)["deps"]:
            if (name := dependency["name"]) in foreign:
                raise ReleaseError(
                    f"{crate.name} depends on another project's {name}: use `{name}.workspace = true`"
                )
