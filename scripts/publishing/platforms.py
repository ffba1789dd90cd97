"""The platforms of a public release. `RELEASED_PLATFORMS` in the TypeScript client lists them too."""

from typing import NamedTuple


class Platform(NamedTuple):
    machine: str
    system: str
    # The architecture's name in Debian packages and images.
    architecture: str
    npm: str
    wheel_pattern: str

    def __str__(self) -> str:
        return f"{self.machine}-{self.system}"


PLATFORMS = [
    Platform("x86_64", "linux", "amd64", "linux-x64", "manylinux_*_x86_64"),
    Platform("aarch64", "linux", "arm64", "linux-arm64", "manylinux_*_aarch64"),
    Platform("aarch64", "macos", "arm64", "darwin-arm64", "macosx_*_arm64"),
]
LINUX_PLATFORMS = [platform for platform in PLATFORMS if platform.system == "linux"]
