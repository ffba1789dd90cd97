"""Uploads to the registries of Cargo, pip and npm. Each package follows its dependencies."""

import base64
import hashlib
import json
import os
import re
import struct
import time
from collections.abc import Iterator
from email.utils import parsedate_to_datetime
from functools import partial
from graphlib import TopologicalSorter
from http import HTTPStatus
from http.client import HTTPException
from pathlib import Path
from typing import Any
from urllib.error import HTTPError, URLError
from urllib.request import Request, urlopen

from .commands import ReleaseError, look_up, run
from .crates import read_metadata
from .platforms import PLATFORMS
from .release import Release, sha256
from .uploads import Registries, Upload, upload_once

TIMEOUT_SECONDS = 120
# The delays between these attempts outlast the ten minutes of the rate limit for new crates.
MAX_CRATE_ATTEMPTS = 15
# The default limits of the public registries.
MAX_CRATE_MIB, MAX_WHEEL_MIB = 10, 100
# npm scans a new version before it serves it. The wait must fit in the 60 minutes of the workflow's job.
MAX_SCAN_MINUTES = 40
SCAN_INTERVAL_SECONDS = 10


class PackageRegistries:
    def __init__(self, release: Release, registries: Registries) -> None:
        self.release, self.registries = release, registries
        self.headers = {"User-Agent": f"scripts/publish ({release.repository})", "Accept": "application/json"}

    def check_credentials(self) -> None:
        if not os.environ.get("CARGO_REGISTRY_TOKEN"):
            raise ReleaseError(
                f"CARGO_REGISTRY_TOKEN is not set: set it to a token of {self.registries.cargo}"
            )
        # In a workflow, uv and npm get their own tokens through trusted publishing.
        if os.environ.get("ACTIONS_ID_TOKEN_REQUEST_URL"):
            return
        if not os.environ.get("UV_PUBLISH_TOKEN"):
            raise ReleaseError(f"UV_PUBLISH_TOKEN is not set: set it to a token of {self.registries.python}")
        if conflicting := {"UV_PUBLISH_USERNAME", "UV_PUBLISH_PASSWORD"} & os.environ.keys():
            raise ReleaseError(f"uv accepts only one login: unset {' and '.join(conflicting)}")
        if not look_up("npm", "whoami", "--registry", self.registries.npm, missing=["ENEEDAUTH", "E401"]):
            raise ReleaseError(f"npm is not logged in: run npm login --registry {self.registries.npm}")

    def crates(self) -> Iterator[Upload]:
        version = self.release.version
        files = {file.name.removesuffix(f"-{version}.crate"): file for file in self.release.find("*.crate")}
        dependencies = {
            name: [each["name"] for each in read_metadata(file)["deps"] if each["name"] in files]
            for name, file in files.items()
        }
        for name in TopologicalSorter(dependencies).static_order():
            file = files[name]
            check_size(file, MAX_CRATE_MIB)
            if package := self.get(f"{self.registries.cargo}/api/v1/crates/{name}"):
                self.check_owner(f"the crate {name}", package["crate"]["repository"])
            published = {each["num"]: each["checksum"] for each in package.get("versions", [])}
            yield upload_once(file.name, sha256(file), published.get(version), partial(self.send_crate, file))

    def wheels(self) -> Iterator[Upload]:
        # If the wheel without a binary came first, pip could choose it on a supported platform.
        engines = [f"outbox_engine-*-{platform.wheel_pattern}.whl" for platform in PLATFORMS]
        uv = ["uv", "publish", "--no-config", "--publish-url", self.registries.python_upload]
        for name, files in [
            ("outbox-engine", self.release.find(*engines, "outbox_engine-*-any.whl")),
            ("outbox-client", self.release.find("outbox_client-*.whl")),
        ]:
            url = f"{self.registries.python}/pypi/{name}"
            if package := self.get(f"{url}/json"):
                links = package["info"]["project_urls"] or {}
                self.check_owner(f"the Python package {name}", links.get("Repository"))
            listed = self.get(f"{url}/{self.release.version}/json").get("urls", [])
            published = {each["filename"]: each["digests"]["sha256"] for each in listed}
            for file in files:
                check_size(file, MAX_WHEEL_MIB)
                yield upload_once(file.name, sha256(file), published.get(file.name), partial(run, *uv, file))

    def npm_packages(self) -> Iterator[Upload]:
        version, registry = self.release.version, self.registries.npm
        for file in self.release.find("outbox-engine-*.tgz", "outbox-client-*.tgz"):
            name = file.name.removesuffix(f"-{version}.tgz")
            package = self.get(f"{registry}/{name}")
            if versions := package.get("versions", {}):
                link = versions[package["dist-tags"]["latest"]].get("repository")
                self.check_owner(
                    f"the npm package {name}", link.get("url") if isinstance(link, dict) else link
                )
            published = versions[version]["dist"]["integrity"] if version in versions else None
            if not published:
                check_npm_version(name, package, version)
            checksum = f"sha512-{base64.b64encode(hashlib.sha512(file.read_bytes()).digest()).decode()}"
            yield upload_once(file.name, checksum, published, partial(self.send_npm_package, name, file))

    def send_npm_package(self, name: str, file: Path) -> None:
        # npm skips an optional dependency that it cannot download, and records that in the lock file.
        if name == "outbox-client":
            self.wait_for_npm_engines()
        options = ["--registry", self.registries.npm, "--access=public", "--dry-run=false", "--quiet"]
        run("npm", "publish", *options, file, interactive=True)

    def wait_for_npm_engines(self) -> None:
        version, deadline = self.release.version, time.monotonic() + MAX_SCAN_MINUTES * 60
        for file in self.release.find("outbox-engine-*.tgz"):
            name = file.name.removesuffix(f"-{version}.tgz")
            while cause := self.npm_download_error(name):
                if time.monotonic() >= deadline:
                    raise ReleaseError(
                        f"npm does not serve {name} {version} after {MAX_SCAN_MINUTES} minutes ({cause}): "
                        "wait until npm has scanned and listed every engine"
                    )
                print(f"waiting for npm to serve {name}: {cause}", flush=True)
                time.sleep(SCAN_INTERVAL_SECONDS)

    def npm_download_error(self, name: str) -> str | None:
        try:
            versions = self.get(f"{self.registries.npm}/{name}").get("versions", {})
            if not (listed := versions.get(self.release.version)):
                return "the version is not listed"
            with urlopen(Request(listed["dist"]["tarball"], headers=self.headers), timeout=TIMEOUT_SECONDS):
                return None
        except (ReleaseError, OSError, HTTPException) as error:
            return str(error)

    def check_owner(self, package: str, link: str | None) -> None:
        repository = (link or "").removeprefix("git+").removesuffix(".git")
        if repository not in [self.release.repository, *self.registries.former_repositories]:
            raise ReleaseError(
                f"{package} belongs to another project, with the repository {repository!r}: "
                "choose another name. If it is yours, add this to former_repositories in registries.toml"
            )

    def get(self, url: str) -> Any:
        """Returns an empty object if the registry has no such package."""
        try:
            with urlopen(Request(url, headers=self.headers), timeout=TIMEOUT_SECONDS) as response:
                return json.load(response)
        except (OSError, ValueError) as error:
            if isinstance(error, HTTPError) and error.code == HTTPStatus.NOT_FOUND:
                return {}
            raise ReleaseError(f"cannot read {url}: {error}") from None

    def send_crate(self, file: Path) -> None:
        """`cargo publish` cannot upload a finished package, and does not wait for the rate limit."""
        parts = [json.dumps(read_metadata(file)).encode(), file.read_bytes()]
        body = b"".join(struct.pack("<I", len(part)) + part for part in parts)
        token = os.environ["CARGO_REGISTRY_TOKEN"].strip()
        headers = self.headers | {"Authorization": token, "Content-Type": "application/octet-stream"}
        request = Request(f"{self.registries.cargo}/api/v1/crates/new", body, headers, method="PUT")
        for attempt in range(1, MAX_CRATE_ATTEMPTS + 1):
            try:
                with urlopen(request, timeout=TIMEOUT_SECONDS) as response:
                    # The API also allows an error with the status 200.
                    if errors := json.load(response).get("errors"):
                        raise ReleaseError(f"the registry rejected {file.name}: {errors}")
                    return
            except URLError as error:
                cause = f"{error}: {error.read()!r}" if isinstance(error, HTTPError) else error.reason
                seconds = retry_delay(error, attempt)
                if seconds is None or attempt == MAX_CRATE_ATTEMPTS:
                    raise ReleaseError(f"cannot upload {file.name}: {cause}") from None
                print(f"retrying in {seconds} s: {cause}", flush=True)
                time.sleep(seconds)


def retry_delay(error: URLError, attempt: int) -> int | None:
    if not isinstance(error, HTTPError):
        # At its rate limit, the registry may close the connection before it has read the crate.
        return attempt**2
    if (after := error.headers.get("Retry-After")) is None:
        return None
    remaining = int(after) if after.isdigit() else parsedate_to_datetime(after).timestamp() - time.time()
    return max(round(remaining), 0) + attempt


def check_npm_version(name: str, package: Any, version: str) -> None:
    def numbers(text: str) -> list[int]:
        return [int(part) for part in re.findall(r"\d+", text)]

    # `time` also lists the versions that were unpublished.
    latest = package.get("dist-tags", {}).get("latest", "")
    if version in package.get("time", {}) or numbers(latest) > numbers(version):
        raise ReleaseError(f"npm has had {name} {version} or a later version: release a new version")


def check_size(file: Path, max_mib: int) -> None:
    if file.stat().st_size > max_mib * 2**20:
        raise ReleaseError(f"{file.name} exceeds the registry's limit of {max_mib} MiB: make it smaller")
