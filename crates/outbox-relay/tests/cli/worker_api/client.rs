//! A relay with a job queue, and an HTTP client that checks every response against the OpenAPI document.

use std::io::{Read, Write};
use std::net::TcpStream;

use serde_json::{Value, json};

use super::openapi;
use crate::sandbox::{Running, Sandbox, TIMEOUT, wait_until};

pub(super) const CLAIM: &str = "POST /v1/queues/mail/claim";
pub(super) const ACK: &str = "POST /v1/jobs/ack";
pub(super) const NACK: &str = "POST /v1/jobs/nack";
pub(super) const SNOOZE: &str = "POST /v1/jobs/snooze";
pub(super) const HEARTBEAT: &str = "POST /v1/jobs/heartbeat";

/// Creates a database and a configuration whose only queue is the job queue `mail`.
pub(super) fn sandbox() -> Sandbox {
    let sandbox = Sandbox::new();
    let config = r#"
        queues.mail.workers = true
        workers.listen = "127.0.0.1:0"
        workers.token_file = "worker-tokens"
        http.listen = "off"
        relay.shutdown_grace = "50s"
    "#;
    sandbox.write("outbox.toml", config);
    sandbox.write("worker-tokens", "sesame");
    sandbox.run(&["migrate", "up"]).success();
    sandbox
}

pub(super) struct Api {
    pub(super) relay: Running,
    address: String,
}

impl Api {
    /// Runs `outbox run` and waits until it hands out jobs.
    pub(super) fn start(sandbox: &Sandbox, arguments: &[&str]) -> Self {
        let relay = sandbox.start(&[&["run"], arguments].concat());
        let line = relay.wait_for_log("serving the worker API");
        let address = line.rsplit_once("address=").expect(&line).1.to_owned();
        relay.wait_for_log("relay started");
        Self { relay, address }
    }

    /// Connects to an engine, once it has printed its address.
    pub(super) fn of_engine(relay: Running) -> Self {
        let ready: Value = serde_json::from_str(&relay.wait_for_output("")).unwrap();
        let address = ready["url"].as_str().and_then(|url| url.strip_prefix("http://127.0.0.1:"));
        Self { relay, address: format!("127.0.0.1:{}", address.unwrap_or_else(|| panic!("{ready}"))) }
    }

    /// Sends the head of a request, and returns once the relay is waiting for the body.
    pub(super) fn begin(&self, request: &str, length: usize) -> TcpStream {
        let mut stream = self.send_head(request, &["Expect: 100-continue"], length);
        let mut interim = [0; 25];
        stream.read_exact(&mut interim).unwrap();
        assert_eq!(&interim, b"HTTP/1.1 100 Continue\r\n\r\n");
        stream
    }

    /// Adds the sandbox's token, unless `headers` has one.
    pub(super) fn send_head(&self, request: &str, headers: &[&str], length: usize) -> TcpStream {
        let mut stream = TcpStream::connect(&self.address).unwrap();
        stream.set_read_timeout(Some(TIMEOUT)).unwrap();
        let start =
            format!("{request} HTTP/1.1\r\nHost: relay\r\nConnection: close\r\nContent-Length: {length}");
        let has_token = headers.iter().any(|header| header.starts_with("Authorization:"));
        let token = (!has_token).then_some("Authorization: Bearer sesame");
        stream
            .write_all(
                [&[start.as_str()], headers, token.as_slice(), &["\r\n"]].concat().join("\r\n").as_bytes(),
            )
            .unwrap();
        stream
    }

    pub(super) fn send(&self, request: &str, headers: &[&str], body: impl AsRef<[u8]>) -> Reply {
        let mut stream = self.send_head(request, headers, body.as_ref().len());
        stream.write_all(body.as_ref()).unwrap();
        Reply::read(request, stream)
    }

    /// Sends a request that must match the OpenAPI document and succeed.
    #[track_caller]
    pub(super) fn call(&self, request: &str, body: &Value) -> Reply {
        openapi::check(&openapi::operation(request).unwrap()["requestBody"], body).unwrap();
        let reply = self.send(request, &[], body.to_string());
        assert_eq!(reply.status, 200, "{reply:?}");
        reply
    }

    /// Waits for one job.
    pub(super) fn claim(&self) -> Value {
        let mut job = Value::Null;
        wait_until("a job", || {
            job = self.call(CLAIM, &json!({"wait_seconds": 5})).json["jobs"][0].clone();
            !job.is_null()
        });
        job
    }

    /// Reports on one job, and returns the status.
    pub(super) fn report(&self, request: &str, job: &Value, mut fields: Value) -> Value {
        fields["token"] = job["token"].clone();
        let result = &self.call(request, &json!({"jobs": [fields]})).json["results"][0];
        assert_eq!(result["token"], job["token"]);
        result["status"].clone()
    }
}

#[derive(Debug)]
pub(super) struct Reply {
    pub(super) status: u16,
    pub(super) text: String,
    pub(super) json: Value,
}

impl Reply {
    pub(super) fn read(request: &str, stream: TcpStream) -> Self {
        let text = std::io::read_to_string(stream).unwrap();
        let (head, body) = text.split_once("\r\n\r\n").expect(&text);
        let (status, json) = (head.split(' ').nth(1).unwrap(), serde_json::from_str(body).expect(&text));
        let documented = match openapi::operation(request) {
            Some(operation) => openapi::resolve(&operation["responses"][status]),
            None => &openapi::DOCUMENT["components"]["responses"]["NotFound"],
        };
        openapi::check(documented, &json).expect(&text);
        assert!(head.contains("content-type: application/json"), "{text}");
        for (header, _) in documented["headers"].as_object().into_iter().flatten() {
            assert!(head.contains(&header.to_lowercase()), "{text}");
        }
        Self { status: status.parse().unwrap(), text, json }
    }

    #[track_caller]
    pub(super) fn assert_error(&self, status: u16, code: &str, words: &str) {
        let error = &self.json["error"];
        assert_eq!((self.status, error["code"].as_str()), (status, Some(code)), "{}", self.text);
        assert!(error["message"].as_str().unwrap().contains(words), "{words:?} is missing in: {error}");
    }
}
