"""Runs the chart's containers as local processes, against a private PostgreSQL server."""

import json
import os
import queue
import re
import shutil
import socket
import subprocess
import tempfile
import threading
import time
import unittest
from collections.abc import Callable
from email.message import Message
from http.client import HTTPConnection
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from chart import OUTBOX, ROOT, Manifest, existing_before, for_shard, only, render

# Only a failing test waits this long.
TIMEOUT_SECONDS = 120


def postgres_programs() -> Path:
    if directory := os.environ.get("OUTBOX_TEST_POSTGRES_BIN"):
        return Path(directory)
    return max(Path("/usr/lib/postgresql").glob("*/bin/initdb")).parent


def free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return int(listener.getsockname()[1])


def request(port: int, path: str, body: str | None = None, token: str = "") -> tuple[int, str]:
    """Returns the status and body of the response, or status 0 if nothing listens yet."""
    connection = HTTPConnection("127.0.0.1", port, timeout=TIMEOUT_SECONDS)
    try:
        connection.request("GET" if body is None else "POST", path, body, {"Authorization": f"Bearer {token}"})
        response = connection.getresponse()
        return response.status, response.read().decode()
    except ConnectionRefusedError:
        return 0, ""
    finally:
        connection.close()


class Run(unittest.TestCase):
    def setUp(self) -> None:
        self.directory = Path(self.enterContext(tempfile.TemporaryDirectory()))
        # PostgreSQL does not run as root.
        user = "postgres" if os.getuid() == 0 else None
        if user:
            shutil.chown(self.directory, user)

        def postgres(program: str, *arguments: str) -> None:
            command = [str(postgres_programs() / program), "-D", "data", *arguments]
            subprocess.run(command, check=True, cwd=self.directory, user=user, stdout=subprocess.DEVNULL)

        postgres("initdb", "--auth=trust", "--username=owner", "--encoding=UTF8", "--no-locale", "--no-sync")
        postgres("pg_ctl", "start", "-l", "log", "-o", f"-k {self.directory} -p 5432 -c listen_addresses= -F")
        self.addCleanup(postgres, "pg_ctl", "stop", "-m", "immediate")

    def url(self, role: str, database: str = "postgres") -> str:
        return f"postgres:///{database}?host={self.directory}&port=5432&user={role}"

    def sql(self, statements: str, database: str = "postgres") -> None:
        url = self.url("owner", database)
        subprocess.run(["psql", "-Xq", "-v", "ON_ERROR_STOP=1", url, "-c", statements], check=True)

    def start(
        self, manifests: list[Manifest], kind: str, secrets: dict[str, dict[str, str]], event: str = "pre-install"
    ) -> subprocess.Popen[str]:
        """Starts a workload's container. Its mounts, and the paths that refer to them, move to a new directory."""
        workload = only(manifests, kind)
        pod = workload["spec"]["template"]["spec"]
        (container,) = pod["containers"]
        root = tempfile.mkdtemp(dir=self.directory)

        def relocate(text: str) -> str:
            return re.sub("/etc/outbox|/run/secrets", lambda path: root + path[0], text)

        existing = existing_before(manifests, workload, event)
        config_maps = {item["metadata"]["name"]: item["data"] for item in existing if item["kind"] == "ConfigMap"}
        for mount in container["volumeMounts"]:
            (volume,) = (volume for volume in pod["volumes"] if volume["name"] == mount["name"])
            if "secret" in volume:
                files = secrets[volume["secret"]["secretName"]]
            else:
                files = config_maps[volume["configMap"]["name"]]
            target = Path(root + mount["mountPath"])
            target.mkdir(parents=True)
            for name, text in files.items():
                (target / name).write_text(relocate(text), encoding="utf-8")
        environment = {}
        for variable in container["env"]:
            source = variable.get("valueFrom", {}).get("secretKeyRef")
            value = secrets[source["name"]][source["key"]] if source else variable["value"]
            environment[variable["name"]] = relocate(value)
        command = [OUTBOX, *map(relocate, container["args"])]
        process = self.enterContext(
            subprocess.Popen(
                command, env=environment, cwd=root, text=True, stdout=subprocess.PIPE, stderr=subprocess.STDOUT
            )
        )
        self.addCleanup(process.kill)
        return process

    def finish(self, process: subprocess.Popen[str], code: int = 0) -> str:
        """Waits for the exit code, and returns the output."""
        output, _ = process.communicate(timeout=TIMEOUT_SECONDS)
        self.assertEqual(process.returncode, code, output)
        self.assertNotIn("not a known setting", output)
        return output

    def wait_until(self, relay: subprocess.Popen[str], condition: Callable[[], bool]) -> None:
        deadline = time.monotonic() + TIMEOUT_SECONDS
        while not condition():
            if relay.poll() is not None or time.monotonic() > deadline:
                relay.kill()
                self.fail(f"the relay exited or timed out:\n{relay.communicate()[0]}")
            time.sleep(0.1)

    def start_receiver(self) -> tuple[int, queue.Queue[Message]]:
        """Starts a webhook receiver, and returns its port and the headers of the requests that it receives."""
        received: queue.Queue[Message] = queue.Queue()

        class Handler(BaseHTTPRequestHandler):
            def do_HEAD(self) -> None:
                self.send_response_only(200)
                self.end_headers()

            def do_POST(self) -> None:
                self.rfile.read(int(self.headers["content-length"]))
                received.put(self.headers)
                self.do_HEAD()

        server = self.enterContext(ThreadingHTTPServer(("127.0.0.1", 0), Handler))
        threading.Thread(target=server.serve_forever, daemon=True).start()
        self.addCleanup(server.shutdown)
        return server.server_port, received

    def test_minimal_values_deliver_an_event(self) -> None:
        port = free_port()
        manifests = render("minimal.yaml", f"http.port={port}")
        secrets = {"outbox": {"store-url": self.url("owner")}}
        self.finish(self.start(manifests, "Job", secrets))
        relay = self.start(manifests, "Deployment", secrets)
        self.sql("INSERT INTO outbox_tasks (aggregate_type, aggregate_id, payload) VALUES ('Order', 'order-7', '{}')")
        delivered = re.compile(r"^outbox_published_total\S* 1$", re.MULTILINE)
        self.wait_until(relay, lambda: bool(delivered.search(request(port, "/metrics")[1])))
        relay.terminate()
        self.assertIn("order-7", self.finish(relay))

    def test_each_shard_delivers_its_own_events_under_its_name(self) -> None:
        secrets = {
            "outbox": {"eu-url": self.url("owner", "shard_eu")},
            "outbox-007": {"store-url": self.url("owner", "shard_007")},
            "outbox-007-owner": {"owner-url": self.url("owner", "shard_007")},
        }

        def deliver(shard: str) -> None:
            port = free_port()
            manifests = for_shard(render("shards.yaml", f"http.port={port}"), shard)
            self.sql(f"CREATE DATABASE shard_{shard}")
            self.assertIn("applied", self.finish(self.start(manifests, "Job", secrets)))
            relay = self.start(manifests, "Deployment", secrets)
            self.sql(
                f"INSERT INTO outbox_tasks (aggregate_type, aggregate_id) VALUES ('Order', 'order-{shard}')",
                f"shard_{shard}",
            )
            delivered = re.compile(rf'^outbox_published_total\S*store="{shard}"\S* 1$', re.MULTILINE)
            self.wait_until(relay, lambda: bool(delivered.search(request(port, "/metrics")[1])))
            relay.terminate()
            (event,) = (json.loads(line) for line in self.finish(relay).splitlines() if line.startswith("{"))
            self.assertEqual((event["store"], event["aggregate_id"]), (shard, f"order-{shard}"))

        deliver("eu")
        deliver("007")

    def test_a_schedule_fires_without_a_queue(self) -> None:
        port = free_port()
        schedule = ["config.schedules.often.cron=* * * * * *", "config.schedules.often.queue=reports"]
        manifests = render("minimal.yaml", f"http.port={port}", "config.queues=null", "config.sinks=null", *schedule)
        secrets = {"outbox": {"store-url": self.url("owner")}}
        self.finish(self.start(manifests, "Job", secrets))
        relay = self.start(manifests, "Deployment", secrets)
        query = ["psql", "-XAt", self.url("owner"), "-c", "SELECT DISTINCT queue FROM outbox_tasks"]
        self.wait_until(relay, lambda: subprocess.check_output(query, text=True) == "reports\n")
        relay.terminate()
        self.finish(relay)

    def test_a_misspelled_setting_fails_the_job(self) -> None:
        manifests = render("minimal.yaml", "config.queues.default.bacth=5")
        job = self.start(manifests, "Job", {"outbox": {"store-url": self.url("owner")}}, "pre-upgrade")
        self.assertIn("bacth", self.finish(job, code=78))

    def test_an_invalid_sink_option_fails_the_job(self) -> None:
        sink = ["config.sinks.broker.type=redis", "config.sinks.broker.url=127.0.0.1:1"]
        manifests = render("minimal.yaml", "config.queues.default.sink=broker", *sink)
        job = self.start(manifests, "Job", {"outbox": {"store-url": self.url("owner")}}, "pre-upgrade")
        self.assertIn("sinks.broker", self.finish(job, code=78))

    def test_the_probes_pass_during_a_database_outage(self) -> None:
        port = free_port()
        secrets = {"outbox": {"store-url": f"postgres:///postgres?host={self.directory}/no-server&user=owner"}}
        relay = self.start(render("minimal.yaml", f"http.port={port}"), "Deployment", secrets)
        self.wait_until(relay, lambda: request(port, "/readyz")[0] == 503)
        self.assertEqual(request(port, "/livez")[0], 200)
        relay.terminate()
        self.finish(relay)

    def test_full_values_work_during_a_broker_outage(self) -> None:
        receiver_port, received = self.start_receiver()
        # A socket that is bound but does not listen refuses connections, like a broker that is down.
        broker = self.enterContext(socket.socket())
        broker.bind(("127.0.0.1", 0))
        manifests = render(
            "full.yaml",
            f"http.port={free_port()}",
            f"workerApi.port={free_port()}",
            f"config.sinks.hook.url=http://127.0.0.1:{receiver_port}/",
            f"config.sinks.broker.url=redis://127.0.0.1:{broker.getsockname()[1]}",
        )
        secrets = {
            "outbox": {"store-url": self.url("relay"), "hook-token": "t1", "worker-tokens": "t2", "api-key": "t3"},
            "outbox-owner": {"store-url": self.url("owner")},
            "broker": {"password": "t4"},
        }
        self.sql("CREATE ROLE relay LOGIN")
        self.assertIn("applied", self.finish(self.start(manifests, "Job", secrets)))
        grants = re.search(r"GRANT USAGE[^`]* TO relay;[^`]*", (ROOT / "docs/databases/postgres.md").read_text())
        assert grants, "docs/databases/postgres.md no longer lists the relay's privileges"
        self.sql(grants[0].replace("public", "events"))

        relay = self.start(manifests, "Deployment", secrets)
        pod = only(manifests, "Deployment")["spec"]["template"]["spec"]
        (container,) = pod["containers"]
        ports = {port["name"]: port["containerPort"] for port in container["ports"]}
        self.sql(
            "INSERT INTO events.outbox_tasks (queue, aggregate_type, aggregate_id, payload) VALUES "
            "('default', 'Order', '1', '{}'), ('audit.é', 'Order', '2', '{}'), ('reset-token', 'User', '3', '{}')"
        )
        self.wait_until(relay, lambda: not received.empty())
        headers = received.get()
        self.assertEqual(
            [headers[name] for name in ("outbox-destination", "authorization", "apikey", "x-note")],
            ["order.events", "Bearer t1", "t3", 'a "b" \\ <c> #d'],
        )

        (endpoint,) = only(manifests, "PodMonitor")["spec"]["podMetricsEndpoints"]
        outage = 'outbox_sink_up{sink="broker"} 0'
        self.wait_until(relay, lambda: outage in request(ports[endpoint["port"]], endpoint["path"])[1])
        self.assertEqual(request(ports["http"], "/readyz")[0], 503)
        for probe in (container[field]["httpGet"] for field in container if field.endswith("Probe")):
            self.assertEqual(request(ports[probe["port"]], probe["path"])[0], 200, probe)

        service = {port["name"]: ports[port["targetPort"]] for port in only(manifests, "Service")["spec"]["ports"]}
        claim = (service["workers"], "/v1/queues/reset-token/claim", '{"wait_seconds": 60}')
        self.assertEqual(request(*claim, token="wrong")[0], 401)
        self.assertEqual(len(json.loads(request(*claim, token="t2")[1])["jobs"]), 1)

        self.assertIn("nothing to do", self.finish(self.start(manifests, "Job", secrets, "pre-upgrade")))
        self.assertIn({"name": "OUTBOX_RELAY__SHUTDOWN_GRACE", "value": "45s"}, container["env"])
        self.assertGreater(pod["terminationGracePeriodSeconds"], 45)
        relay.terminate()
        self.finish(relay)
