"""Checks the rendered manifests, and the values that the chart rejects."""

import subprocess
import tempfile
import tomllib
import unittest

import yaml

from chart import CHART, OUTBOX, ROOT, Manifest, RenderError, existing_before, only, render


class Manifests(unittest.TestCase):
    def test_versions_match_the_binary(self) -> None:
        version = subprocess.check_output([OUTBOX, "--version"], text=True).split()[1]
        chart = yaml.safe_load(subprocess.check_output(["helm", "show", "chart", CHART]))
        self.assertEqual((chart["version"], chart["appVersion"]), (version, version), "update Chart.yaml")

    def test_manifests_match_the_kubernetes_schemas(self) -> None:
        manifests = render("minimal.yaml") + render("full.yaml") + render("shards.yaml")
        # The validator has no schemas for the Prometheus Operator's resources.
        built_in = [manifest for manifest in manifests if "monitoring.coreos.com" not in manifest["apiVersion"]]
        with tempfile.NamedTemporaryFile("w", suffix=".yaml") as file:
            yaml.safe_dump_all(built_in, file)
            file.flush()
            subprocess.run(["kubernetes-validate", "--strict", "--quiet", file.name], check=True)

    def test_manifests_without_helm_match_the_kubernetes_schemas(self) -> None:
        for name in ["migration.yaml", "deployment.yaml", "mysql.yaml"]:
            path = ROOT / "deploy/kubernetes" / name
            subprocess.run(["kubernetes-validate", "--strict", "--quiet", path], check=True)

    def test_the_condition_of_a_parent_chart_is_accepted(self) -> None:
        self.assertEqual(render("minimal.yaml", "enabled=true"), render("minimal.yaml"))

    def test_alert_rules_are_unchanged_and_valid(self) -> None:
        rules = only(render("full.yaml"), "PrometheusRule")["spec"]
        self.assertEqual(rules, yaml.safe_load((ROOT / "deploy/prometheus/rules.yaml").read_text()))
        with tempfile.NamedTemporaryFile("w", suffix=".yaml") as file:
            yaml.safe_dump(rules, file)
            file.flush()
            subprocess.run(["promtool", "check", "rules", file.name], check=True, stdout=subprocess.DEVNULL)

    def test_the_job_needs_only_earlier_hooks(self) -> None:
        manifests = render("full.yaml")
        job = only(manifests, "Job")
        pod = job["spec"]["template"]["spec"]
        self.assertEqual(job["metadata"]["annotations"]["helm.sh/hook"], "pre-install,pre-upgrade")
        for event in ("pre-install", "pre-upgrade"):
            earlier = existing_before(manifests, job, event)
            account = only(earlier, "ServiceAccount")["metadata"]
            self.assertEqual(pod["serviceAccountName"], account["name"])
            self.assertIn("eks.amazonaws.com/role-arn", account["annotations"])
            self.assertEqual(pod["volumes"][0]["configMap"]["name"], only(earlier, "ConfigMap")["metadata"]["name"])

    def test_existing_service_accounts_are_used(self) -> None:
        for extra, expected in [([], "relay"), (["migration.serviceAccountName=owner"], "owner")]:
            manifests = render("full.yaml", "serviceAccount.create=false", *extra)
            self.assertNotIn("ServiceAccount", [manifest["kind"] for manifest in manifests])
            self.assertEqual(only(manifests, "Job")["spec"]["template"]["spec"]["serviceAccountName"], expected)

    def test_selectors_match_the_relays_but_not_the_job(self) -> None:
        manifests = render("full.yaml")
        for selector in [
            only(manifests, "Service")["spec"]["selector"],
            only(manifests, "PodMonitor")["spec"]["selector"]["matchLabels"],
            only(manifests, "Deployment")["spec"]["selector"]["matchLabels"],
        ]:
            for kind, expected in [("Deployment", True), ("Job", False)]:
                labels = only(manifests, kind)["spec"]["template"]["metadata"]["labels"]
                self.assertEqual(selector.items() <= labels.items(), expected, (selector, kind))

    def test_only_a_changed_configuration_rolls_the_pods(self) -> None:
        def pod(*settings: str) -> Manifest:
            return dict(only(render("minimal.yaml", *settings), "Deployment")["spec"]["template"])

        self.assertEqual(pod(), pod("replicaCount=5", "migration.enabled=false"))
        self.assertNotEqual(pod(), pod("config.queues.default.batch=7"))

    def test_the_relays_do_not_get_the_migration_secret(self) -> None:
        self.assertNotIn("outbox-owner", yaml.safe_dump(only(render("full.yaml"), "Deployment")))

    def test_a_privileged_job_has_its_own_password_command(self) -> None:
        def commands(*settings: str) -> list[object]:
            """Returns the password commands of the relays and of the Job."""
            manifests = render("minimal.yaml", "config.store.password_command={relay}", *settings)
            files = [item["data"]["outbox.toml"] for item in manifests if item["kind"] == "ConfigMap"]
            return [tomllib.loads(file).get("store", {}).get("password_command") for file in files]

        self.assertEqual(commands(), [["relay"], ["relay"]])
        self.assertEqual(commands("migration.existingSecret=owner"), [["relay"], None])
        self.assertEqual(commands("migration.passwordCommand={owner}"), [["relay"], ["owner"]])

    def test_invalid_values_are_rejected(self) -> None:
        for setting, message in [
            ("image.repository=", "image.repository is required"),
            ("existingSecret=", "existingSecret is required"),
            ("config.queues=null", "config.queues is empty"),
            ("replicas=3", "replicas"),
            ("migration.enable=false", "enable"),
            ("config.sink.a.type=null", "sink"),
            ("workerApi.enabled=true", "job queue"),
            ("config.store.url=sqlite://outbox.db", "store-url"),
            ("config.relay.shutdown_grace=5m", "shutdownGraceSeconds"),
            ("extraEnv[0].name=OUTBOX_RELAY__SHUTDOWN_GRACE", "shutdownGraceSeconds"),
            ("config.sinks.a.sasl_password=hunter2", "config.sinks.a.sasl_password_file"),
            ("config.sinks.a.url=amqp://relay:hunter2@broker", "config.sinks.a.url_file"),
            ("config.sinks.a.url=nats://hunter2@broker", "config.sinks.a.url_file"),
            ("config.sinks.a.url=https://receiver.example/?token=hunter2", "config.sinks.a.url_file"),
            ("config.sinks.a.headers.Authorization=hunter2", "extraEnv"),
        ]:
            with self.subTest(setting):
                with self.assertRaises(RenderError) as caught:
                    render("minimal.yaml", setting)
                self.assertIn(message, str(caught.exception))
                self.assertNotIn("hunter2", str(caught.exception))
