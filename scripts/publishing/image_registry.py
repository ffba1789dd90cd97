"""Uploads the image and the Helm chart to an OCI registry."""

import base64
import gzip
import hashlib
import io
import json
import os
import tarfile
from functools import partial
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from .commands import look_up, run
from .platforms import LINUX_PLATFORMS
from .release import Release, sha256
from .repository import replace_in
from .uploads import Upload, upload_once

INDEX_TYPE = "application/vnd.oci.image.index.v1+json"


class ImageRegistry:
    def __init__(self, release: Release, url: str, work: Path) -> None:
        self.release, self.work = release, work
        host, path = urlsplit(url).netloc, urlsplit(release.repository).path.lower()
        self.name, self.uses_tls = host + path, urlsplit(url).scheme != "http"
        self.login_file = work / "login.json"
        login = base64.b64encode(f"{path.split('/')[1]}:{os.environ['GH_TOKEN']}".encode()).decode()
        self.login_file.write_text(json.dumps({"auths": {host: {"auth": login}}}))

    def image(self) -> Upload:
        name, layout = f"{self.name}:{self.release.version}", self.work / "image"
        checksum = self.merge_images(layout)
        published = self.read_manifest(name)
        options = ["--all", "--preserve-digests", f"--dest-tls-verify={self.uses_tls}"]
        # The policy is about the signatures of the source, which is a directory of checked files.
        copy = ["skopeo", "--insecure-policy", "copy", f"--authfile={self.login_file}", *options]
        send = partial(run, *copy, f"oci:{layout}", f"docker://{name}")
        return upload_once(name, checksum, published and digest(published), send)

    def chart(self) -> Upload:
        name, file = f"{self.name}/charts/outbox:{self.release.version}", self.package_chart()
        manifest = self.read_manifest(name)
        published = manifest and json.loads(manifest)["layers"][0]["digest"]
        options = [f"--registry-config={self.login_file}", f"--plain-http={not self.uses_tls}"]
        send = partial(run, "helm", "push", file, f"oci://{self.name}/charts", *options)
        return upload_once(name, f"sha256:{sha256(file)}", published, send)

    def read_manifest(self, name: str) -> str | None:
        options = ["--raw", f"--authfile={self.login_file}", f"--tls-verify={self.uses_tls}"]
        missing = ["manifest unknown", "name unknown"]
        return look_up("skopeo", "inspect", *options, f"docker://{name}", missing=missing)

    def merge_images(self, layout: Path) -> str:
        """Writes an OCI layout whose only entry is the index of all architectures, and returns its digest."""
        layout.mkdir()
        images = []
        for platform in LINUX_PLATFORMS:
            run("tar", "-xf", *self.release.find(f"outbox-*-{platform.machine}-image.tar"), "-C", layout)
            (entry,) = json.loads((layout / "index.json").read_text())["manifests"]
            image = {key: entry[key] for key in ("mediaType", "digest", "size")}
            images.append(image | {"platform": {"os": "linux", "architecture": platform.architecture}})
        index = self.index_of(images)
        (layout / "blobs" / digest(index).replace(":", "/")).write_text(index)
        entry = {"mediaType": INDEX_TYPE, "digest": digest(index), "size": len(index)}
        (layout / "index.json").write_text(self.index_of([entry]))
        return digest(index)

    def index_of(self, manifests: list[dict[str, Any]]) -> str:
        source = {"org.opencontainers.image.source": self.release.repository}
        return json.dumps(
            {"schemaVersion": 2, "mediaType": INDEX_TYPE, "manifests": manifests, "annotations": source}
        )

    def package_chart(self) -> Path:
        """A repeated run must write the same bytes, so the archive has no times and no compression."""
        chart, archive = self.release.source / "deploy/helm/outbox", io.BytesIO()
        replace_in(chart / "values.yaml", 'repository: ""', f'repository: "{self.name}"')
        replace_in(chart / "Chart.yaml", "\ntype:", f'\nsources: ["{self.release.repository}"]\ntype:')
        with tarfile.open(fileobj=archive, mode="w") as tar:
            for path in sorted(filter(Path.is_file, chart.rglob("*"))):
                entry = tarfile.TarInfo(str(path.relative_to(chart.parent)))
                entry.size = path.stat().st_size
                tar.addfile(entry, io.BytesIO(path.read_bytes()))
        file = self.work / f"outbox-{self.release.version}.tgz"
        with gzip.GzipFile(file, "wb", compresslevel=0, mtime=0) as package:
            package.write(archive.getvalue())
        run("helm", "show", "chart", file)
        return file


def digest(manifest: str) -> str:
    return f"sha256:{hashlib.sha256(manifest.encode()).hexdigest()}"
