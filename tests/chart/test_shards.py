"""Checks the manifests for `shards`, and that the alerts and the dashboard keep shards apart."""

import json
import re
import tomllib
import unittest

import yaml

from chart import ROOT, RenderError, existing_before, for_shard, only, render

SHARDS = ["eu", "007"]
# With the release name `shop`, this shard's Job has a name of 63 characters.
LONGEST_NAME = "a" * 43


class Shards(unittest.TestCase):
    def test_each_shard_has_its_own_resources(self) -> None:
        manifests = render("shards.yaml")
        names = [(manifest["kind"], manifest["metadata"]["name"]) for manifest in manifests]
        expected = [(kind, "shop-outbox") for kind in ("ConfigMap", "PodMonitor", "ServiceAccount")]
        expected.append(("ServiceAccount", "shop-outbox-migrate"))
        for shard in SHARDS:
            expected += [(kind, f"shop-outbox-{shard}") for kind in ("Deployment", "Service")]
            expected += [(kind, f"shop-outbox-{shard}-migrate") for kind in ("ConfigMap", "Job")]
        self.assertCountEqual(names, expected)

    def test_a_release_without_shards_keeps_its_name_and_selector(self) -> None:
        deployment = only(render("minimal.yaml"), "Deployment")
        labels = {"name": "outbox", "instance": "shop", "component": "relay"}
        selector = {f"app.kubernetes.io/{name}": value for name, value in labels.items()}
        self.assertEqual(deployment["metadata"]["name"], "shop-outbox")
        self.assertEqual(deployment["spec"]["selector"]["matchLabels"], selector)
        self.assertNotIn("OUTBOX_STORE__NAME", yaml.safe_dump(deployment))

    def test_selectors_match_only_their_own_relays(self) -> None:
        manifests = render("shards.yaml", "podLabels.outbox/shard=other")

        def selected(selector: dict[str, str]) -> list[str]:
            return [
                workload["metadata"]["name"]
                for workload in manifests
                if workload["kind"] in ("Deployment", "Job")
                and selector.items() <= workload["spec"]["template"]["metadata"]["labels"].items()
            ]

        for shard in SHARDS:
            own, expected = for_shard(manifests, shard), [f"shop-outbox-{shard}"]
            self.assertEqual(selected(only(own, "Service")["spec"]["selector"]), expected)
            self.assertEqual(selected(only(own, "Deployment")["spec"]["selector"]["matchLabels"]), expected)
        scraped = selected(only(manifests, "PodMonitor")["spec"]["selector"]["matchLabels"])
        self.assertCountEqual(scraped, [f"shop-outbox-{shard}" for shard in SHARDS])

    def test_changing_one_shard_does_not_roll_the_others(self) -> None:
        changed = render("shards.yaml", "shards[1].name=us", "shards[2].name=asia", "shards[2].urlFrom.key=asia-url")
        self.assertEqual(for_shard(changed, "eu"), for_shard(render("shards.yaml"), "eu"))

    def test_pods_mount_only_the_secrets_that_they_need(self) -> None:
        def secrets(shard: str, kind: str, *settings: str) -> list[str]:
            pod = only(for_shard(render("shards.yaml", *settings), shard), kind)["spec"]["template"]["spec"]
            return [volume["secret"]["secretName"] for volume in pod["volumes"] if "secret" in volume]

        self.assertEqual(secrets("eu", "Job"), ["outbox"])
        self.assertEqual(secrets("007", "Deployment"), ["outbox", "outbox-007"])
        self.assertEqual(secrets("007", "Job"), ["outbox", "outbox-007-owner"])
        common_owner = ["migration.existingSecret=owner", "shards[0].migrationUrlFrom.key=eu-url"]
        self.assertEqual(secrets("eu", "Job", *common_owner), ["outbox", "owner"])
        self.assertEqual(secrets("eu", "Deployment", *common_owner), ["outbox"])
        self.assertEqual(secrets("007", "Deployment", "existingSecret=", "shards[0].urlFrom.secret=eu"), ["outbox-007"])

    def test_only_a_privileged_job_drops_the_password_command(self) -> None:
        manifests = render("shards.yaml", "config.store.password_command={relay}")
        for shard, expected in [("eu", ["relay"]), ("007", None)]:
            own = for_shard(manifests, shard)
            config = only(existing_before(own, only(own, "Job"), "pre-install"), "ConfigMap")["data"]["outbox.toml"]
            self.assertEqual(tomllib.loads(config)["store"].get("password_command"), expected)

    def test_values_at_the_limits_are_accepted(self) -> None:
        job = only(for_shard(render("shards.yaml", f"shards[0].name={LONGEST_NAME}"), LONGEST_NAME), "Job")
        self.assertEqual(len(job["metadata"]["name"]), 63)
        render("shards.yaml", "migration.existingSecret=owner", "migration.enabled=false")
        render("minimal.yaml", "config.store.name=Main_1")

    def test_invalid_shards_are_rejected(self) -> None:
        for setting, message in [
            ("shards[1].name=eu", 'shards[1].name "eu" is also the name of shards[0]'),
            ("shards[0].name=EU", "use lowercase letters"),
            ("shards[0].name=eu_1", "use lowercase letters"),
            ("shards[0].name=eu-", "use lowercase letters"),
            ("shards[0].name=", "use lowercase letters"),
            (f"shards[0].name={LONGEST_NAME}a", "use at most 43 characters"),
            ("shards[2].urlFrom.key=url", "name"),
            ("config.store.name=eu", "config.store.name cannot be set together with shards"),
            ("extraEnv[0].name=OUTBOX_STORE__NAME", "OUTBOX_STORE__NAME in extraEnv cannot be set"),
            ("shards[2].name=us", "shards[2] has no database URL"),
            ("existingSecret=", "shards[0] has no database URL"),
            ("shards[1].urlFrom.secret=outbox,shards[1].urlFrom.key=eu-url", "which shards[0] also uses"),
            ("migration.existingSecret=owner", "shards[0] has no migration URL"),
            ("shards[0].migrationUrlFrom.key=url", "shards[0].migrationUrlFrom names no Secret"),
            (
                "shards[0].migrationUrlFrom.secret=outbox-007-owner,shards[0].migrationUrlFrom.key=owner-url",
                "shards[1].migrationUrlFrom refers to the key owner-url",
            ),
            ("shards[0].urlFrom.key=postgres://relay@db", "urlFrom/key"),
            ("shards[0].url=postgres://relay:hunter2@db", "not allowed"),
        ]:
            with self.subTest(setting):
                with self.assertRaises(RenderError) as caught:
                    render("shards.yaml", setting)
                self.assertIn(message, str(caught.exception))
                self.assertNotIn("hunter2", str(caught.exception))


class Monitoring(unittest.TestCase):
    def assert_groups_by_store(self, query: str) -> None:
        # Prometheus's `up` has no store. A join on the process is safe, because each process has one store.
        for labels in re.findall(r"\b(?:by|on(?! \(job, instance\b)) \((.*?)\)", query):
            self.assertIn("store", labels.split(", "), query)

    def test_every_alert_keeps_and_names_the_store(self) -> None:
        (group,) = yaml.safe_load((ROOT / "deploy/prometheus/rules.yaml").read_text())["groups"]
        for rule in group["rules"]:
            self.assert_groups_by_store(rule["expr"])
            self.assertNotRegex(rule["expr"], r"\b(avg|count|max|min|sum) ?\(")
            self.assertIn("$labels.store", rule["annotations"]["summary"])

    def test_every_panel_filters_by_store(self) -> None:
        for panel in json.loads((ROOT / "deploy/grafana/outbox.json").read_text())["panels"]:
            for target in panel["targets"]:
                self.assert_groups_by_store(target["expr"])
                self.assertNotRegex(target["expr"], r'outbox_\w+\b(?!\{store=~"\$store")')
                if panel["type"] == "timeseries":
                    self.assertIn("{{store}}", target["legendFormat"])
