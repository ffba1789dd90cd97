"""Publishes a real build to local registries, and installs it from there."""

import json
import shutil
import sys
from email.utils import formatdate

import pytest

from builds import STAND_IN_BINARIES, TAG, VERSION, edit, output_of, write_checksums, write_image
from processes import TIMEOUT
from registries import Registries

PYTHON_WORKER = """
from outbox_client import Outbox

app = Outbox(database="outbox.db")

@app.job(queue="mail", type="welcome")
def welcome(to: str) -> None:
    print("Welcome,", to)
"""
NODE_WORKER = """
import { Worker } from "outbox-client";

const worker = new Worker({ database: "outbox.db", queue: "mail" });
await worker.handler("welcome", (job) => console.log("Welcome,", job.payload)).run({ once: true });
"""


@pytest.fixture
def registries(clone, tmp_path_factory):
    with Registries() as servers:
        yield servers.start(tmp_path_factory.mktemp("home"), clone)


@pytest.fixture(scope="module")
def published(clone, dist, tmp_path_factory):
    with Registries() as servers:
        assert servers.start(tmp_path_factory.mktemp("home"), clone).publish(dist, "--upload")[0] == 0
        yield servers


@pytest.fixture
def user(published, tmp_path, tmp_path_factory):
    """Runs a command in an empty directory. PATH has neither Rust nor outbox."""
    programs = tmp_path_factory.mktemp("bin")
    for name in ["helm", "node", "npm", "sha256sum", "skopeo"]:
        (programs / name).symlink_to(shutil.which(name))
    pip = {"PIP_CONFIG_FILE": "/dev/null", "PIP_INDEX_URL": f"{published.url}/simple"}
    environment = {"PATH": str(programs), "HOME": published.home, **pip}
    return lambda *command: output_of(*command, cwd=tmp_path, env=environment, timeout=TIMEOUT)


def run_job(user, outbox, *worker):
    user(outbox, "migrate", "up")
    user(outbox, "enqueue", "--queue=mail", "--type=welcome", '--payload="a@example.org"')
    assert "Welcome, a@example.org" in user(*worker)
    assert user(outbox, "list", "--status=delivered", "--format=json").count('"id"') == 1


def test_pip_installs_a_working_client_by_name(user, tmp_path):
    user(sys.executable, "-m", "venv", "venv")
    user("venv/bin/pip", "install", "outbox-client[engine]")
    (tmp_path / "jobs.py").write_text(PYTHON_WORKER)
    run_job(user, "venv/bin/outbox", "venv/bin/python", "-m", "outbox_client", "worker", "jobs:app", "--once")


def test_npm_installs_a_working_client_by_name(user):
    user("npm", "install", "outbox-client")
    run_job(user, "node_modules/.bin/outbox", "node", "--input-type=module", "--eval", NODE_WORKER)


@pytest.mark.parametrize(
    ("platform", "wheel", "system"),
    [
        ("aarch64-linux", "manylinux_2_28_aarch64", "linux"),
        ("aarch64-macos", "macosx_15_0_arm64", "darwin"),
        (None, "win_arm64", "win32"),
    ],
)
def test_each_platform_gets_its_own_engine_also_from_another_ones_lock_file(
    user, tmp_path, platform, wheel, system
):
    options = [f"--platform={wheel}", "--only-binary=:all:", "--target=site"]
    user(sys.executable, "-m", "pip", "install", *options, "outbox-client[engine]")
    user("npm", "install", f"--os={system}", "--cpu=arm64", "outbox-client")
    for pattern in ["site/bin/outbox", "node_modules/outbox-engine-*/bin/outbox"]:
        installed = [file.read_bytes() for file in tmp_path.glob(pattern)]
        assert installed == ([STAND_IN_BINARIES[platform]] if platform else [])
    user("npm", "ci")
    assert user("node_modules/.bin/outbox", "--version").startswith(f"outbox {VERSION} ")


def test_the_chart_uses_the_image_which_has_both_architectures(published, user):
    name = f"{published.images}/example/outbox"
    login = ["--username=example", "--password=github-token"]
    for architecture in ["amd64", "arm64"]:
        options = [f"--override-arch={architecture}", "inspect", "--config", "--tls-verify=false", *login]
        assert (
            json.loads(user("skopeo", *options, f"docker://{name}:{VERSION}"))["architecture"] == architecture
        )
    user("helm", "pull", f"oci://{name}/charts/outbox", f"--version={VERSION}", "--plain-http", *login)
    values = published.home / "values.yaml"
    shutil.copy(published.clone / "tests/chart/minimal.yaml", values)
    edit(values, r"^image:.*\n( .*\n)*", "")
    assert f'image: "{name}:{VERSION}"' in user(
        "helm", "template", f"outbox-{VERSION}.tgz", "--values", values
    )


def test_the_release_page_has_the_changes_and_every_file_with_its_checksum(published, user, dist, tmp_path):
    page, assets = published.mock.page, published.mock.assets
    assert (page["tag_name"], page["draft"]) == (TAG, False)
    assert "\n### " in page["body"]
    assert "\n## " not in page["body"]
    assert set(assets) == {file.name for file in dist.glob("*/*") if file.suffix != ".crate"} - {"SOURCE"}
    for name, content in assets.items():
        (tmp_path / name).write_bytes(content)
    assert user("sha256sum", "--check", "SHA256SUMS").count(": OK") == len(assets) - 1


@pytest.mark.parametrize(
    "pattern", ["*-schema-*.crate", "*_arm64.whl", "*-darwin-*", "*-aarch64-image.tar", "*_arm64.deb"]
)
def test_a_file_that_differs_from_the_published_one_is_rejected(published, own_dist, pattern):
    (file,) = own_dist.glob(f"*/{pattern}")
    if file.suffix == ".tar":
        write_image(file, "changed")
    else:
        file.write_bytes(file.read_bytes() + b"\0")
    write_checksums(file.parent)
    code, output = published.publish(own_dist, "--upload")
    assert (code, "is already published with the checksum" in output) == (1, True)
    assert ("on the release page" in output) == (file.suffix == ".deb")


def test_a_dry_run_and_a_failed_check_upload_nothing(registries, dist):
    def rejection(**options):
        code, output = registries.publish(dist, "--upload", **options)
        assert (code, registries.is_empty()) == (1, True)
        return output

    code, output = registries.publish(dist, without="CARGO_REGISTRY_TOKEN")
    assert (code, registries.is_empty(), "would publish: the release page" in output) == (0, True, True)
    for token in ["CARGO_REGISTRY_TOKEN", "GH_TOKEN", "UV_PUBLISH_TOKEN"]:
        assert token in rejection(without=token)
    registries.mock.page = {"draft": False}
    assert "make it a draft again" in registries.publish(dist, "--upload")[1]
    registries.mock.page = None
    # Each of these faults is found before the previous one.
    registries.mock.commit = "0" * 40
    assert "push the tag" in rejection()
    registries.environment["GH_TOKEN"] = "expired"
    assert "unauthorized" in rejection()
    (registries.home / "other").mkdir()
    (registries.home / "other/package.json").write_text('{"name": "outbox-client", "version": "9.0.0"}')
    output_of("npm", "publish", cwd=registries.home / "other", env=registries.environment)
    (registries.home / "npm/outbox-client/outbox-client-9.0.0.tgz").unlink()
    assert "the npm package outbox-client belongs to another project" in rejection()
    edit(registries.home / "registries.toml", r"\[\]", '[""]')
    assert "or a later version" in rejection()
    edit(registries.home / "registries.toml", '""', "")
    registries.mock.wheels["other.whl"] = {
        "name": b"outbox-engine",
        "project_urls": b"Home, /",
        "content": b"",
    }
    assert "the Python package outbox-engine belongs to another project" in rejection()
    registries.mock.crates["outbox-worker"] = {"repository": None, "vers": "0.0.1", "cksum": ""}
    assert "the crate outbox-worker belongs to another project" in rejection()
    edit(registries.home / ".npmrc", ".*_authToken.*", "")
    assert "run npm login" in rejection()


def test_an_interrupted_run_continues_and_publishes_the_engines_before_the_clients(registries, dist):
    mock = registries.mock
    mock.lost_responses = {"outbox-sqlite"}
    mock.failures = {
        "outbox-store": (429, {}, {"Retry-After": formatdate(usegmt=True)}),
        "outbox-worker": (200, {"errors": [{"detail": "try again"}]}),
        f"outbox_engine-{VERSION}-py3-none-macosx_11_0_arm64.whl": (403, {}),
        "SHA256SUMS": (403, {}),
    }
    runs = [registries.publish(dist, "--upload") for _ in range(4)]
    assert [(code, "The release is incomplete" in output) for code, output in runs] == [(1, True)] * 4
    assert mock.page["draft"]
    assert registries.publish(dist, "--upload")[0] == 0
    assert (mock.page["draft"], mock.failures, len(mock.crates)) == (
        False,
        {},
        len(list(dist.glob("*/*.crate"))),
    )
    assert list(mock.wheels)[3:] == [
        f"outbox_{name}-{VERSION}-py3-none-any.whl" for name in ["engine", "client"]
    ]
    tarballs = sorted(registries.home.glob("npm/*/*.tgz"), key=lambda file: file.stat().st_mtime)
    assert [file.parent.name for file in tarballs[3:]] == ["outbox-client"]
    code, output = registries.publish(dist, "--upload")
    assert (code, "publishing:" in output) == (0, False)
