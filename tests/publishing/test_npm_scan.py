"""npm serves a new version only after it has scanned it."""

import json
import threading
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from types import SimpleNamespace

import pytest

from publishing import package_registries
from publishing.commands import ReleaseError
from publishing.release import Release
from publishing.uploads import Registries

ENGINES = ["outbox-engine-darwin-arm64", "outbox-engine-linux-x64"]


@pytest.fixture
def registry(tmp_path):
    """Serves the files in the test's directory."""
    handler = partial(SimpleHTTPRequestHandler, directory=tmp_path)
    with ThreadingHTTPServer(("127.0.0.1", 0), handler) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield f"http://127.0.0.1:{server.server_port}"
        server.shutdown()


def test_the_client_is_uploaded_only_when_every_engine_can_be_downloaded(registry, tmp_path, monkeypatch):
    uploaded, delays, pending = [], [], []

    def sleep(seconds):
        delays.append(seconds)
        if pending:
            name, text = pending.pop(0)
            (tmp_path / name).write_text(text)

    clock = SimpleNamespace(sleep=sleep, monotonic=lambda: sum(delays))
    monkeypatch.setattr(package_registries, "time", clock)
    monkeypatch.setattr(package_registries, "run", lambda *command, **_: uploaded.append(command[-1].name))
    for name in [*ENGINES, "outbox-client"]:
        (tmp_path / f"{name}-1.2.3.tgz").touch()
    release, registries = Release("1.2.3", "", "", tmp_path, tmp_path), Registries(*[registry] * 5, [])
    *_, client = package_registries.PackageRegistries(release, registries).npm_packages()

    with pytest.raises(ReleaseError, match=f"does not serve {ENGINES[0]}"):
        client.send()
    assert not uploaded

    for name in ENGINES:
        listing = {"versions": {"1.2.3": {"dist": {"tarball": f"{registry}/{name}.tgz"}}}}
        older = {"versions": {"1.2.2": {}}}
        pending += [(name, text) for text in ["a gateway's error", json.dumps(older), json.dumps(listing)]]
        pending.append((f"{name}.tgz", ""))
    client.send()
    assert (pending, uploaded) == ([], ["outbox-client-1.2.3.tgz"])
