"""Local registries without uplinks: Verdaccio, Distribution, and a mock of the other services."""

import email
import hashlib
import json
import os
import socket
import struct
import tempfile
import threading
from contextlib import ExitStack, closing, suppress
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from socketserver import ThreadingUnixStreamServer
from urllib.request import Request, urlopen

from builds import TAG, git, run_script
from processes import Process, free_port

GITHUB = "http://api.github.localhost/repos/Example/outbox"


def sha256(content):
    return hashlib.sha256(content).hexdigest()


class Mock:
    """The parts of the APIs of Cargo's registry, PyPI and GitHub that publishing and pip use."""

    def __init__(self, commit):
        self.commit, self.crates, self.wheels, self.page, self.assets = commit, {}, {}, None, {}
        # The names of the stored files, in order.
        self.uploads = []
        # The response that the next upload of a file gets instead of being stored.
        self.failures = {}
        # The files that are stored, although their upload reports an error.
        self.lost_responses = set()

    def respond(self, method, path, headers, body):
        path, _, query = path.partition("?")
        match [method, *path.strip("/").split("/")]:
            case ["PUT", "api", "v1", "crates", "new"] if headers["Authorization"] == "cargo-token":
                return self.store_crate(body)
            case ["GET", "api", "v1", "crates", name] if crate := self.crates.get(name):
                return 200, {"crate": crate, "versions": [{"num": crate["vers"], "checksum": crate["cksum"]}]}
            case ["POST", "legacy"]:
                form = email.message_from_bytes(
                    f"Content-Type: {headers['Content-Type']}\n\n".encode() + body
                )
                parts = {part.get_param("name", header="Content-Disposition"): part for part in form.walk()}
                fields = {name: part.get_payload(decode=True) for name, part in parts.items()}
                return self.store(self.wheels, parts["content"].get_filename(), fields)
            case ["GET", "pypi", name, *_] if wheels := self.wheels_of(name):
                link = next(iter(wheels.values()))["project_urls"].decode().split(", ")
                urls = [
                    {"filename": n, "digests": {"sha256": sha256(w["content"])}} for n, w in wheels.items()
                ]
                return 200, {"info": {"project_urls": dict([link])}, "urls": urls}
            case ["GET", "simple", name]:
                links = "".join(f'<a href="/files/{file}">{file}</a>' for file in self.wheels_of(name))
                return 200, links.encode(), {"Content-Type": "text/html"}
            case ["GET", "files", name]:
                return 200, self.wheels[name]["content"]
            case ["POST", "graphql"] if b"release(" in body:
                draft = self.page and {"databaseId": 1, "isDraft": self.page["draft"]}
                return 200, {"data": {"repository": {"release": draft}}}
            case ["POST", "graphql"]:
                return 200, {"data": {"repository": {"ref": {"id": "tag"}}}}
            case [_, "repos", "Example", "outbox", *rest]:
                return self.respond_for_repository([method, *rest], query, body)
        return 404, {}

    def respond_for_repository(self, request, query, body):
        match request:
            case ["GET", "commits", "tags", _]:
                return 200, {"sha": self.commit}
            case ["POST", "releases", "1", "assets"] if self.page["draft"]:
                return self.store(self.assets, query.partition("name=")[2], body)
            case ["POST", "releases"] if not self.page:
                self.page = json.loads(body)
            case ["PATCH", "releases", "1"]:
                self.page |= json.loads(body)
            case ["GET", "releases", *rest] if self.page and (rest == ["1"] or not self.page["draft"]):
                pass
            case _:
                return 404, {}
        assets = [
            {"name": n, "state": "uploaded", "digest": f"sha256:{sha256(c)}"} for n, c in self.assets.items()
        ]
        url = f"{GITHUB}/releases/1"
        return 200, self.page | {
            "id": 1,
            "url": url,
            "upload_url": f"{url}/assets{{?name}}",
            "assets": assets,
        }

    def wheels_of(self, name):
        return {file: fields for file, fields in self.wheels.items() if fields["name"].decode() == name}

    def store_crate(self, body):
        (length,) = struct.unpack_from("<I", body)
        metadata, content = json.loads(body[4 : 4 + length]), body[8 + length :]
        assert struct.unpack_from("<I", body, 4 + length) == (len(content),)
        for dependency in metadata["deps"]:
            if dependency["version_req"] == f"={metadata['vers']}" and dependency["name"] not in self.crates:
                return 400, {"errors": [{"detail": f"no known crate named {dependency['name']}"}]}
        return self.store(self.crates, metadata["name"], metadata | {"cksum": sha256(content)})

    def store(self, files, name, value):
        if name in self.failures:
            return self.failures.pop(name)
        if name in files:
            return 400, {"errors": [{"detail": "already exists"}]}
        files[name] = value
        self.uploads.append(name)
        return 408 if name in self.lost_responses else 200, {}


class Handler(BaseHTTPRequestHandler):
    def handle_request(self):
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        # gh sends two lookups at once, and cancels the slower one.
        with suppress(BrokenPipeError):
            self.send(*self.server.mock.respond(self.command, self.path, self.headers, body))

    def send(self, status, content, headers=None):
        body = content if isinstance(content, bytes) else json.dumps(content).encode()
        self.send_response_only(status)
        for name, value in {
            "Content-Length": len(body),
            "Content-Type": "application/json",
            **(headers or {}),
        }.items():
            self.send_header(name, value)
        self.end_headers()
        self.wfile.write(body)

    do_GET = do_PATCH = do_POST = do_PUT = handle_request


class Registries(ExitStack):
    def start(self, home, clone):
        self.home, self.clone, self.mock = home, clone, Mock(git(clone, "rev-parse", "HEAD"))
        # The user's own logins and settings stay out of reach.
        self.environment = {
            "PATH": os.environ["PATH"],
            "HOME": str(home),
            "CARGO_REGISTRY_TOKEN": "cargo-token",
            "GH_CONFIG_DIR": str(home),
            "GH_TELEMETRY": "false",
            "GH_TOKEN": "github-token",
            "UV_PUBLISH_TOKEN": "python-token",
        }
        self.url = f"http://127.0.0.1:{self.serve(ThreadingHTTPServer, ('127.0.0.1', 0))[1]}"
        # gh sends all of its requests to this socket, whose path must be short.
        github = self.serve(
            ThreadingUnixStreamServer, f"{self.enter_context(tempfile.TemporaryDirectory())}/gh"
        )
        (home / "config.yml").write_text(f'version: "1"\nhttp_unix_socket: {github}\n')
        self.npm, self.images = self.start_verdaccio(), self.start_distribution()
        (home / "registries.toml").write_text(
            f'cargo = "{self.url}"\npython = "{self.url}"\npython_upload = "{self.url}/legacy/"\n'
            f'npm = "http://{self.npm}"\nimages = "http://{self.images}"\nformer_repositories = []\n'
        )
        return self

    def publish(self, dist, *options, without=None):
        environment = {name: value for name, value in self.environment.items() if name != without}
        registries = f"--registries={self.home}/registries.toml"
        return run_script(self.clone, "publish", TAG, dist, registries, *options, environment=environment)

    def is_empty(self):
        stored = [*self.home.glob("npm/*/*.tgz"), *self.home.glob("images/**/data")]
        return not (self.mock.uploads or self.mock.page or stored)

    def serve(self, server_class, address):
        server = self.enter_context(server_class(address, Handler))
        server.mock = self.mock
        threading.Thread(target=server.serve_forever).start()
        self.callback(server.shutdown)
        return server.server_address

    def start_verdaccio(self):
        address = f"127.0.0.1:{free_port()}"
        settings = {
            "listen": address,
            "storage": "npm",
            "max_body_size": "200mb",
            "auth": {"htpasswd": {"file": "htpasswd"}},
            "uplinks": {},
            "packages": {"**": {"access": "$all", "publish": "$authenticated"}},
        }
        self.start_server(["verdaccio", "--config"], address, settings)
        user, headers = b'{"name": "owner", "password": "password"}', {"Content-Type": "application/json"}
        with urlopen(
            Request(f"http://{address}/-/user/org.couchdb.user:owner", user, headers, method="PUT")
        ) as login:
            token = json.load(login)["token"]
        (self.home / ".npmrc").write_text(
            f"registry=http://{address}\n//{address}/:_authToken={token}\naudit=false\nupdate-notifier=false\n"
        )
        return address

    def start_distribution(self):
        address = f"127.0.0.1:{free_port()}"
        # This is the bcrypt hash of GH_TOKEN.
        (self.home / "logins").write_text(
            "example:$2b$04$M40AQHSkQPa2OOjXhxvTDu2wqwPu2Djg9ZK2EK.uyrAtzseVInIQq\n"
        )
        settings = {
            "version": "0.1",
            "http": {"addr": address},
            "storage": {"filesystem": {"rootdirectory": str(self.home / "images")}},
            "auth": {"htpasswd": {"realm": "images", "path": str(self.home / "logins")}},
        }
        self.start_server(["docker-registry", "serve"], address, settings)
        return address

    def start_server(self, command, address, settings):
        def is_listening():
            with socket.socket() as probe:
                return probe.connect_ex(("127.0.0.1", int(address.partition(":")[2]))) == 0

        file = self.home / f"{command[0]}.yaml"
        file.write_text(json.dumps(settings))
        self.enter_context(closing(Process([*command, file], env=self.environment))).wait_until(is_listening)
