"""Renders the chart with Helm, without contacting a cluster."""

import os
import subprocess
from pathlib import Path
from typing import Any

import yaml

HERE = Path(__file__).resolve().parent
ROOT = HERE.parent.parent
# scripts/check-chart sets these. The chart is the packaged archive, so the tests also cover `helm package`.
CHART = os.environ["OUTBOX_TEST_CHART"]
OUTBOX = os.environ["OUTBOX_BIN"]

type Manifest = dict[str, Any]


class RenderError(Exception):
    """Helm rejected the values."""


def render(values: str, *settings: str) -> list[Manifest]:
    """Returns the manifests for a values file in this directory and `--set` overrides."""
    command = ["helm", "template", "shop", CHART, "--values", str(HERE / values)]
    command += [f"--set={setting}" for setting in settings]
    result = subprocess.run(command, capture_output=True, text=True, check=False)
    if result.returncode != 0:
        raise RenderError(result.stderr)
    return [manifest for manifest in yaml.safe_load_all(result.stdout) if manifest]


def only(manifests: list[Manifest], kind: str) -> Manifest:
    """Returns the single manifest of a kind."""
    (found,) = (manifest for manifest in manifests if manifest["kind"] == kind)
    return found


def for_shard(manifests: list[Manifest], shard: str) -> list[Manifest]:
    """Returns one shard's manifests, and those that all shards share."""
    return [manifest for manifest in manifests if manifest["metadata"]["labels"].get("outbox/shard", shard) == shard]


def existing_before(manifests: list[Manifest], workload: Manifest, event: str) -> list[Manifest]:
    """Returns the resources that a workload can rely on during the hook event `pre-install` or `pre-upgrade`."""

    def hook(manifest: Manifest) -> tuple[list[str], int]:
        annotations = manifest["metadata"].get("annotations", {})
        return annotations.get("helm.sh/hook", "").split(","), int(annotations.get("helm.sh/hook-weight", 0))

    events, weight = hook(workload)
    if event in events:
        return [manifest for manifest in manifests if event in hook(manifest)[0] and hook(manifest)[1] < weight]
    return [manifest for manifest in manifests if hook(manifest)[0] == [""]]
