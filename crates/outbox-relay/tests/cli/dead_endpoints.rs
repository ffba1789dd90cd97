//! Tests that the diagnosis and the gauges tell customers' dead endpoints from an outage.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;

use serde_json::Value;

use crate::running::get;
use crate::sandbox::{Sandbox, wait_until};

const CONFIG: &str = r#"
http.listen = "127.0.0.1:0"
queues.default.fan_out.customers = "true"
queues.customers = { sink = "customers", retry.initial = "1h", retry.max = "1h" }
sinks.customers = { type = "http", endpoints = true }
"#;

/// The URLs are invalid, so every delivery fails without a request.
const ENDPOINTS: &str = "
    WITH RECURSIVE n(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM n WHERE n < 8)
    INSERT INTO outbox_endpoints (id, queue, tenant, url, secret) SELECT 'ep' || n, 'customers', 't' || n, 'hunter2', 'hunter2' FROM n";

const TWO_EVENTS_FOR_ONE_TENANT: &str = "
    INSERT INTO outbox_tasks (aggregate_type, aggregate_id, headers)
    SELECT 'Order', '1', json_object('tenant', 't1') FROM (VALUES (1), (2))";

const ONE_EVENT_FOR_FOUR_TENANTS: &str = "
    INSERT INTO outbox_tasks (aggregate_type, aggregate_id, headers)
    SELECT 'Order', '2', json_object('tenant', 't' || column1) FROM (VALUES (2), (3), (4), (5))";

const PASS_AN_HOUR: &str = "
    UPDATE outbox_endpoints SET failing_since = failing_since - 3600000;
    UPDATE outbox_ages SET first_at = first_at - 3600000, last_at = last_at - 3600000;
    UPDATE outbox_blocked_keys SET since = since - 3600000;
    UPDATE outbox_tasks SET created_at = created_at - 3600000, updated_at = updated_at - 3600000";

#[test]
fn one_dead_endpoint_is_a_note_but_five_without_a_success_are_a_stall() {
    let sandbox = Sandbox::new();
    sandbox.write("outbox.toml", CONFIG);
    sandbox.run(&["migrate", "up"]).success();
    sandbox.sql(ENDPOINTS);
    let fail = |events, failing: &str| {
        sandbox.sql(events);
        let relay = sandbox.start(&["run"]);
        wait_until("the failures", || {
            let is_idle = |queue: &Value| queue["processing"] == 0 && queue["relays"] != 0;
            sandbox.run(&["why"]).stdout.contains(failing)
                && sandbox.json(&["status"]).as_array().unwrap().iter().all(is_idle)
        });
        wait_until("the waiting deliveries to be parked", || {
            let ready = "SELECT 1 FROM outbox_tasks WHERE settled_at IS NULL AND available_at IS NULL";
            !rusqlite::Connection::open(sandbox.path("outbox.db"))
                .unwrap()
                .prepare(ready)
                .unwrap()
                .exists([])
                .unwrap()
        });
        relay.signal(rustix::process::Signal::TERM);
        assert_eq!(relay.wait_for_exit().0, 0);
        sandbox.sql(PASS_AN_HOUR);
        // A new relay updates its gauges at once.
        let relay = sandbox.start(&["run", "--log", "json"]);
        let listening: Value = serde_json::from_str(&relay.wait_for_log("listening")).unwrap();
        let scrape = || get(listening["address"].as_str().unwrap(), "/metrics");
        wait_until("the gauges", || scrape().contains("outbox_stalled_tables 0"));
        let metrics = scrape();
        assert!(!metrics.contains("ep1"), "{metrics}");
        let check = sandbox.run(&["check"]);
        assert!(check.stdout.contains("Endpoint ep1 has been failing for"), "{check:?}");
        assert!(check.stdout.contains("URL is invalid") && !check.stdout.contains("hunter2"), "{check:?}");
        let why = sandbox.json(&["why", "customers"]);
        relay.signal(rustix::process::Signal::TERM);
        assert_eq!(relay.wait_for_exit().0, 0);
        (metrics, check.code, why[0].clone())
    };
    let not_stalled = "outbox_stalled_seconds{queue=\"customers\"} 0\n";

    let (metrics, code, reason) = fail(TWO_EVENTS_FOR_ONE_TENANT, "1 of 8");
    assert_eq!((code, &reason["code"]), (0, &"endpoint-failing".into()), "{reason}");
    for line in [
        not_stalled,
        "outbox_oldest_pending_age_seconds{queue=\"customers\"} 0\n",
        "outbox_endpoints{queue=\"customers\",state=\"failing\"} 1\n",
        "outbox_endpoints{queue=\"customers\",state=\"healthy\"} 7\n",
    ] {
        assert!(metrics.contains(line), "{line} is missing in {metrics}");
    }
    assert_eq!(reason["command"], "outbox endpoints --queue customers --status failing");
    assert!(reason["text"].as_str().unwrap().contains("--endpoint ep1"), "{reason}");
    assert!(sandbox.run(&["status"]).stderr.contains("is failing (ep1)"));
    assert_eq!(sandbox.json(&["status"])[0]["endpoints"]["failing"], 1);
    let delivery = sandbox.run(&["why", "endpoint:ep1/Order/1"]).success();
    assert!(delivery.contains("outbox retry-now --endpoint ep1"), "{delivery}");

    let (metrics, code, reason) = fail(ONE_EVENT_FOR_FOUR_TENANTS, "5 of 8");
    assert_eq!((code, &reason["code"]), (1, &"endpoint-outage".into()), "{reason}");
    assert!(!metrics.contains(not_stalled), "{metrics}");
    assert!(reason["text"].as_str().unwrap().contains("outbox resume customers"), "{reason}");
}

/// Starts a proxy that responds to everything with 407, as a customer behind it could.
fn start_proxy(socket: tokio::net::TcpSocket) {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build().unwrap();
    let listener: TcpListener = runtime.block_on(async { socket.listen(128)?.into_std() }).unwrap();
    listener.set_nonblocking(false).unwrap();
    std::thread::spawn(move || {
        for mut stream in listener.incoming().map(Result::unwrap) {
            BufReader::new(&stream).lines().map_while(Result::ok).find(String::is_empty);
            let headers = "Proxy-Authenticate: Basic\r\nConnection: close\r\nContent-Length: 0";
            let _ = write!(stream, "HTTP/1.1 407 No\r\n{headers}\r\n\r\n");
            let _ = std::io::copy(&mut stream, &mut std::io::sink());
        }
    });
}

#[test]
fn faults_on_the_operators_side_are_not_attributed_to_endpoints() {
    let sandbox = Sandbox::new();
    let sink =
        "endpoints = true, allow_private_addresses = true, connect_timeout = '1h', request_timeout = '1h'";
    let config = CONFIG.replace("retry.initial", "publish_timeout = '2h', lease = '3h', retry.initial");
    sandbox.write("outbox.toml", &config.replace("endpoints = true", sink));
    sandbox.run(&["migrate", "up"]).success();
    sandbox.sql(ENDPOINTS);
    sandbox.sql(
        "UPDATE outbox_endpoints SET url = 'http://customer.invalid/', secret = 'whsec_' || hex(zeroblob(16));
        INSERT INTO outbox_tasks (aggregate_type, aggregate_id, event_type, headers)
        SELECT 'Order', id, 'Refunded', json_object('tenant', tenant) FROM outbox_endpoints",
    );
    let socket = tokio::net::TcpSocket::new_v4().unwrap();
    socket.bind(([127, 0, 0, 1], 0).into()).unwrap();
    let proxy = format!("sinks.customers.proxy=http://{}", socket.local_addr().unwrap());
    let check = sandbox.run(&["check", "--set", &proxy]).stdout;
    assert!(check.contains("can read and update outbox_endpoints"), "{check}");
    let relay = sandbox.start(&["run", "--set", &proxy]);
    let why = || sandbox.json(&["why"]).to_string();
    let has_row = |query: &str| {
        let database = rusqlite::Connection::open(sandbox.path("outbox.db")).unwrap();
        database.prepare(query).unwrap().exists([]).unwrap()
    };
    relay.wait_for_log("circuit breaker open");
    wait_until("the proxy's error", || why().contains("cannot use the proxy"));
    assert!(!has_row("SELECT 1 FROM outbox_deliveries WHERE attempts > 0 OR error IS NOT NULL"));
    assert!(!has_row("SELECT 1 FROM outbox_endpoints WHERE last_error IS NOT NULL"));

    start_proxy(socket);
    wait_until("the rejections", || why().contains("type Refunded has failed at 8 endpoints"));
    relay.signal(rustix::process::Signal::TERM);
    assert_eq!(relay.wait_for_exit().0, 0);

    sandbox.sql("DELETE FROM outbox_endpoints WHERE id = 'ep1'; UPDATE outbox_endpoints SET queue = 'customer' WHERE id = 'ep2'");
    let check = sandbox.run(&["check"]).stdout;
    assert!(check.contains("Did you mean \"customers\"?"), "{check}");
    let reasons = sandbox.json(&["why"]);
    let misspelt = reasons.as_array().unwrap().iter().find(|one| one.to_string().contains("Did you mean"));
    assert_eq!(misspelt.unwrap()["severity"], "can-wait");
    assert!(check.contains("reassigned endpoints (ep1, ep2)") && !check.contains("healthy"), "{check}");
}
