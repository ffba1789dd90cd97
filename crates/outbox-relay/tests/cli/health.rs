//! Tests the health checks of workers and of the worker API.

use std::io::Write;
use std::net::TcpStream;

use rustix::process::Signal;

use crate::sandbox::{Running, Sandbox, TIMEOUT, wait_until};

fn address(process: &Running, message: &str) -> String {
    process.wait_for_log(message).rsplit_once("address=").unwrap().1.to_owned()
}

fn send(address: &str, request: &str) -> String {
    let mut stream = TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    stream.write_all(request.as_bytes()).unwrap();
    std::io::read_to_string(stream).unwrap()
}

fn get(address: &str, path: &str) -> String {
    send(address, &format!("GET {path} HTTP/1.0\r\n\r\n"))
}

#[test]
fn a_worker_is_not_ready_while_its_heartbeats_fail_and_logs_the_error() {
    let sandbox = Sandbox::migrated();
    sandbox.sql(
        "CREATE TRIGGER no_space BEFORE INSERT ON outbox_relays BEGIN SELECT RAISE(ABORT, 'no space'); END",
    );
    let worker = sandbox.start(&["work", "mail", "--metrics=127.0.0.1:0", "--", "true"]);
    let address = address(&worker, "listening");
    assert!(worker.wait_for_log("cannot write the relay heartbeat").contains("no space"));
    wait_until("the error in /readyz", || get(&address, "/readyz").contains("no space"));
    let (ready, live) = (get(&address, "/readyz"), get(&address, "/livez"));
    assert!(ready.contains(" 503 ") && live.contains(" 200 ") && live.contains("signs"), "{ready}{live}");

    sandbox.sql("DROP TRIGGER no_space");
    // A finished job causes an early heartbeat.
    sandbox.enqueue_job("mail", "welcome", &[]);
    worker.wait_for_log("heartbeat is being written again");
    wait_until("the worker is ready", || get(&address, "/readyz").contains(" 200 "));
}

#[test]
fn rejected_tokens_are_counted_and_an_empty_token_file_fails_readyz() {
    let sandbox = Sandbox::migrated();
    sandbox.write("tokens", "right");
    sandbox.write(
        "outbox.toml",
        "queues.mail.workers = true\nhttp.listen = '127.0.0.1:0'\nworkers = { listen = '127.0.0.1:0', token_file = 'tokens' }",
    );
    let relay = sandbox.start(&["run"]);
    let (api, health) = (address(&relay, "serving the worker API"), address(&relay, "listening"));
    wait_until("the relay is ready", || get(&health, "/readyz").contains(" 200 "));
    assert!(get(&health, "/metrics").contains("outbox_rejected_tokens_total 0\n"));
    for _ in 0..3 {
        assert!(
            send(&api, "GET /v1/openapi.json HTTP/1.0\r\nAuthorization: Bearer hunter2\r\n\r\n")
                .contains(" 401 ")
        );
    }
    assert!(get(&health, "/metrics").contains("outbox_rejected_tokens_total 3\n"));

    sandbox.write("tokens", "");
    wait_until("/readyz fails", || get(&health, "/readyz").contains(" 503 "));
    assert!(get(&health, "/readyz").contains("contains no token"));
    relay.signal(Signal::TERM);
    let log = relay.wait_for_exit().1.join("\n");
    assert!(log.matches("rejected a request's token").count() == 1 && !log.contains("hunter2"), "{log}");
}
