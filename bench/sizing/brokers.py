"""Private brokers. Each function yields the options of a sink for its broker."""

import os
import socket
import subprocess
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from bench.clients.server import free_port

START_TIMEOUT = 180


@contextmanager
def serving(command: list[str], directory: str, port: int) -> Iterator[None]:
    with subprocess.Popen(command, cwd=directory, stdout=subprocess.DEVNULL) as server:
        try:
            deadline = time.monotonic() + START_TIMEOUT
            while True:
                with socket.socket() as probe:
                    if probe.connect_ex(("127.0.0.1", port)) == 0:
                        break
                if server.poll() is not None or time.monotonic() > deadline:
                    raise RuntimeError(f"the broker did not start: {command}")
                time.sleep(0.1)
            yield
        finally:
            server.kill()


@contextmanager
def redis() -> Iterator[str]:
    port = free_port()
    command = f"redis-server --bind 127.0.0.1 --port {port} --appendonly yes --appendfsync always".split()
    with tempfile.TemporaryDirectory() as directory, serving(command, directory, port):
        yield f'type = "redis", url = "redis://127.0.0.1:{port}", create = true'


@contextmanager
def kafka() -> Iterator[str]:
    port, controller = free_port(), free_port()
    libraries = Path(os.environ["OUTBOX_TEST_KAFKA_LIBS"]).resolve()
    java = ["java", "-Xmx512m", "-XX:TieredStopAtLevel=1", "-cp", f"{libraries}/*"]
    with tempfile.TemporaryDirectory() as directory:
        Path(directory, "properties").write_text(f"""
            process.roles=broker,controller
            node.id=1
            listeners=PLAINTEXT://127.0.0.1:{port},CONTROLLER://127.0.0.1:{controller}
            controller.listener.names=CONTROLLER
            controller.quorum.voters=1@127.0.0.1:{controller}
            log.dirs={directory}/data
            num.partitions=4
        """)
        storage = [*java, "kafka.tools.StorageTool", "format", "-c", "properties", "-t", "sizing"]
        subprocess.run(storage, cwd=directory, check=True, stdout=subprocess.DEVNULL)
        with serving([*java, "kafka.Kafka", "properties"], directory, port):
            yield f'type = "kafka", brokers = "127.0.0.1:{port}", create = true'
