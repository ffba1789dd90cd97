"""Writes the packages that contain the outbox binary for pip and npm."""

import base64
import hashlib
import io
import json
import re
import struct
import tarfile
import zipfile
from dataclasses import dataclass
from pathlib import Path

SUMMARY = "The outbox binary, which the workers of outbox-client start"
LICENSE = "MIT OR Apache-2.0"
# The magic number of ELF, followed by the codes for 64 bits and little endian.
ELF_PREFIX = b"\x7fELF\x02\x01"
# The names that pip and npm use for each value of the ELF field `e_machine`.
ARCHITECTURES = {62: ("x86_64", "x64"), 183: ("aarch64", "arm64")}
# The type of the ELF segment that names the dynamic loader.
PT_INTERP = 3
# The magic number of 64-bit Mach-O, followed by the CPU type of Apple silicon.
MACH_O_PREFIX = b"\xcf\xfa\xed\xfe\x0c\x00\x00\x01"

# The content of each file in a package, by its path.
type Files = dict[str, bytes]


@dataclass
class Engine:
    binary: bytes
    wheel_platforms: list[str]
    npm_cpu: str
    npm_os: str = "linux"


@dataclass
class Options:
    version: str
    licenses: Files
    compression_level: int
    # Only public packages have a repository. Registries reject the others.
    repository: str | None


def npm_repository(url: str) -> dict[str, str]:
    """npm's provenance requires this field."""
    return {"type": "git", "url": f"git+{url}.git"}


def identify_engine(binary: bytes) -> Engine | None:
    """Reads the platform from the binary. Returns None if there are no engine packages for that platform."""
    if binary.startswith(MACH_O_PREFIX):
        return Engine(binary, ["macosx_11_0_arm64"], "arm64", "darwin")
    if not binary.startswith(ELF_PREFIX):
        return None
    # These are the header fields e_machine, e_phoff, e_phentsize and e_phnum.
    machine, table_offset, entry_size, entry_count = struct.unpack_from("<18xH12xQ14xHH", binary)
    if machine not in ARCHITECTURES:
        return None
    architecture, npm_cpu = ARCHITECTURES[machine]
    entry_offsets = range(table_offset, table_offset + entry_size * entry_count, entry_size)
    if all(struct.unpack_from("<I", binary, offset)[0] != PT_INTERP for offset in entry_offsets):
        # A static binary runs with any C library, but pip selects only the tags of the system's own.
        return Engine(binary, [f"manylinux_2_17_{architecture}", f"musllinux_1_1_{architecture}"], npm_cpu)
    glibc_minors = [int(minor) for minor in re.findall(rb"\0GLIBC_2\.(\d+)", binary)]
    if not glibc_minors:
        return None
    return Engine(binary, [f"manylinux_2_{max(glibc_minors)}_{architecture}"], npm_cpu)


def write_wheel(out: Path, engine: Engine | None, options: Options) -> None:
    """Without an engine, writes the wheel for all other platforms, whose workers use `outbox` from PATH."""
    binary, platforms = (engine.binary, engine.wheel_platforms) if engine else (None, ["any"])
    if options.repository:
        version, origin = options.version, f"Project-URL: Repository, {options.repository}"
    else:
        # PyPI accepts no local versions, so no package there can satisfy the client's `engine` extra.
        version, origin = f"{options.version}+bundled", "Classifier: Private :: Do Not Upload"
    name = f"outbox_engine-{version}"
    info = f"{name}.dist-info"
    metadata = [
        "Metadata-Version: 2.4",
        "Name: outbox-engine",
        f"Version: {version}",
        f"Summary: {SUMMARY}",
        f"License-Expression: {LICENSE}",
        *(f"License-File: {path}" for path in options.licenses),
        origin,
    ]
    files = {f"{name}.data/scripts/outbox": binary} if binary else {}
    files |= {f"{info}/licenses/{path}": text for path, text in options.licenses.items()}
    files[f"{info}/METADATA"] = "\n".join([*metadata, ""]).encode()
    tags = "".join(f"Tag: py3-none-{platform}\n" for platform in platforms)
    files[f"{info}/WHEEL"] = f"Wheel-Version: 1.0\nRoot-Is-Purelib: false\n{tags}".encode()
    record = [f"{path},sha256={wheel_digest(content)},{len(content)}\n" for path, content in files.items()]
    files[f"{info}/RECORD"] = "".join([*record, f"{info}/RECORD,,\n"]).encode()
    with zipfile.ZipFile(out / f"{name}-py3-none-{'.'.join(platforms)}.whl", "w") as wheel:
        for path, content in files.items():
            entry = zipfile.ZipInfo(path)
            entry.external_attr = (0o100755 if content is binary else 0o100644) << 16
            wheel.writestr(entry, content, zipfile.ZIP_DEFLATED, options.compression_level)


def wheel_digest(content: bytes) -> str:
    return base64.urlsafe_b64encode(hashlib.sha256(content).digest()).decode().rstrip("=")


def write_tarball(out: Path, engine: Engine, options: Options) -> None:
    name, version = f"outbox-engine-{engine.npm_os}-{engine.npm_cpu}", options.version
    manifest = {"name": name, "version": version, "description": SUMMARY, "license": LICENSE}
    fields: dict[str, object] = {"os": [engine.npm_os], "cpu": [engine.npm_cpu]}
    if options.repository:
        # The public client provides the command. Yarn must unpack this package to run its binary.
        fields |= {"repository": npm_repository(options.repository), "preferUnplugged": True}
    else:
        fields |= {"private": True, "bin": {"outbox": "bin/outbox"}}
    files = {
        "package.json": json.dumps(manifest | fields, indent=2).encode(),
        "bin/outbox": engine.binary,
        **options.licenses,
    }
    with tarfile.open(
        out / f"{name}-{version}.tgz", "w:gz", compresslevel=options.compression_level
    ) as tarball:
        for path, content in files.items():
            entry = tarfile.TarInfo(f"package/{path}")
            entry.size, entry.mode = len(content), 0o755 if content is engine.binary else 0o644
            tarball.addfile(entry, io.BytesIO(content))
