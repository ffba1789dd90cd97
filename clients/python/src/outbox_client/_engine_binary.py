"""Finds the `outbox` binary that a worker starts as its engine."""

import os
import platform
import shutil
import subprocess
from contextlib import suppress

from ._api import WorkerError

INSTALL_FIX = (
    "install the release files with pip install --no-index --find-links dist "
    '"./dist/outbox_client-VERSION-py3-none-any.whl[engine]", '
    "put outbox on PATH, or pass its path as engine"
)


def find_binary(option: str | os.PathLike[str] | None) -> str:
    """Without the option, prefers the engine package to PATH, unless its binary cannot run on this system."""
    if option is not None:
        if path := shutil.which(os.path.abspath(option)) or shutil.which(option):
            return os.path.abspath(path)
        raise WorkerError(
            f"engine: {os.fspath(option)!r} is not an executable file; pass the path of the outbox binary"
        )
    packaged = _packaged_binaries()
    if path := next(filter(_runs, packaged or []), None):
        return path
    for directory in os.get_exec_path():
        path = shutil.which("outbox", path=directory)
        if path and os.path.realpath(path) not in (packaged or []):
            return os.path.abspath(path)
    if packaged is None:
        raise WorkerError(f"cannot find the outbox binary; {INSTALL_FIX}")
    system = " ".join(filter(None, [platform.system(), platform.machine(), *platform.libc_ver()]))
    fix = "run the worker in WSL" if os.name == "nt" else "build outbox from source and put it on PATH"
    raise WorkerError(
        f"cannot find the outbox binary: the package outbox-engine has none that runs on this platform "
        f"({system}); {fix}, or pass the url of a shared relay"
    )


def _packaged_binaries() -> list[str] | None:
    """Returns `None` if the package is not installed. The environment's scripts may not be on PATH."""
    # Importing this module is slow, and producers do not need it.
    from importlib import metadata

    with suppress(metadata.PackageNotFoundError):
        package = metadata.distribution("outbox-engine")
        # After `pip install --target`, the recorded path is wrong.
        files = [
            each for file in package.files or [] if file.name == "outbox" for each in (file, "bin/outbox")
        ]
        return [os.path.realpath(str(package.locate_file(file))) for file in files]
    return None


def _runs(path: str) -> bool:
    try:
        # A negative code means a signal, such as a supervisor's, and says nothing about the binary.
        return subprocess.run([path, "--version"], capture_output=True, check=False).returncode <= 0
    except OSError:
        return False
