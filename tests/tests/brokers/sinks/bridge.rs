//! Tests `examples/bridge` with a real Redis server and the configuration in `examples/bridge/README.md`.

use std::collections::HashMap;
use std::fs;
use std::io::{Read, Write};
use std::net::{Shutdown, TcpStream};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use outbox_schema::NewEvent;
use outbox_tests::HANG_TIMEOUT;
use outbox_tests::brokers::free_port;
use outbox_tests::brokers::redis::Redis;
use outbox_tests::checker::{self, Attempt, Outcome};
use outbox_tests::fixture::{Engine, Fixture, on_both_engines};
use outbox_tests::process::{Relay, python, wait_until};
use outbox_tests::proxy::{Condition, Proxy};
use uuid::Uuid;

use super::{Received, consume};

const GUIDE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../examples/bridge/README.md");
const PROGRAM: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../examples/bridge/bridge.py");
/// The queue's destination in the guide.
const STREAM: &str = "orders";

struct Setup {
    fixture: Fixture,
    redis: Redis,
    /// Carries the bridge's connections to Redis.
    proxy: Proxy,
    bridge_port: u16,
}

impl Setup {
    async fn new(engine: Engine) -> Result<Self> {
        let (redis, bridge_port) = (Redis::start(&[])?, free_port()?);
        let guide = fs::read_to_string(GUIDE)?;
        let start = guide.find("[queues.default]").context("the guide has no queue")?;
        let (config, _) = guide[start..].split_once("```").context("the code block does not end")?;
        let mut fixture = Fixture::new(engine, config.replace("8080", &bridge_port.to_string())).await?;
        fixture.environment.push(("OUTBOX_QUEUES__DEFAULT__RETRY__INITIAL", "200ms".into()));
        let setup = Self { fixture, proxy: Proxy::to(redis.port()).await?, redis, bridge_port };
        setup.create(STREAM)?;
        Ok(setup)
    }

    async fn start_bridge(&self) -> Result<Relay> {
        let url = format!("redis://127.0.0.1:{}", self.proxy.port());
        let log = self.fixture.path(&format!("bridge-{}.log", Uuid::now_v7()));
        let bridge = Relay::start_program(&python(), &[PROGRAM, &self.bridge_port.to_string(), &url], &log)?;
        bridge.wait_for_log("listening on", HANG_TIMEOUT).await?;
        Ok(bridge)
    }

    fn create(&self, stream: &str) -> Result<()> {
        self.redis.command(&format!("XGROUP CREATE {stream} readers 0 MKSTREAM")).map(drop)
    }

    async fn consume(&self, stream: &str) -> Result<Vec<Received>> {
        consume("redis_streams.py", &[&self.redis.port().to_string(), stream]).await
    }

    /// Enqueues five events for each of 20 keys, and appends them to `written`.
    async fn write(&mut self, written: &mut Vec<Attempt>) -> Result<()> {
        let events = (0..100).map(|n| {
            let (id, key, position) = (Uuid::now_v7(), format!("k{}", n % 20), written.len() as u64);
            let event = NewEvent::new("Order", &key).id(id).json_text("{}");
            written.push(Attempt { id, key, position, outcome: Outcome::Committed });
            event
        });
        self.fixture.enqueue(events.collect()).await
    }

    async fn wait_for_rows(&mut self, condition: &str, count: i64) -> Result<()> {
        let query = format!("SELECT count(*) FROM outbox_tasks WHERE {condition}");
        self.fixture.until(&query, count, HANG_TIMEOUT).await
    }

    async fn drain(&mut self) -> Result<()> {
        self.wait_for_rows("settled_at IS NULL", 0).await
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_killed_bridge_and_a_broker_outage_cause_no_loss_or_reordering() -> Result<()> {
    on_both_engines(async |engine| {
        let (mut setup, mut written) = (Setup::new(engine).await?, Vec::new());
        let mut bridge = setup.start_bridge().await?;
        let relay = setup.fixture.relay("relay")?;
        setup.write(&mut written).await?;
        setup.drain().await?;

        // Kill the bridge while it waits for the acknowledgement of an event that Redis has stored.
        let length = |redis: &Redis| redis.command(&format!("XLEN {STREAM}"));
        let before = length(&setup.redis)?;
        setup.proxy.set_condition(Condition::DropResponses);
        setup.write(&mut written).await?;
        wait_until("a new entry", HANG_TIMEOUT, || length(&setup.redis).is_ok_and(|now| now != before))?;
        bridge.kill();
        relay.wait_for_log("sink unavailable", HANG_TIMEOUT).await?;
        setup.proxy.set_condition(Condition::Healthy);
        let bridge = setup.start_bridge().await?;
        setup.drain().await?;

        setup.redis.kill()?;
        setup.write(&mut written).await?;
        bridge.wait_for_log("ConnectionError", HANG_TIMEOUT).await?;
        relay.wait_for_log("HTTP 503", HANG_TIMEOUT).await?;
        setup.redis.restart()?;
        setup.drain().await?;

        let ids = setup.consume(STREAM).await?.iter().map(Received::id).collect::<Result<Vec<_>>>()?;
        let report = checker::check(&written, &ids);
        report.assert_clean();
        ensure!(report.duplicates > 0, "no unacknowledged event was sent again");
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn invalid_events_become_dead_letters_and_a_missing_destination_waits() -> Result<()> {
    on_both_engines(async |engine| {
        let (mut setup, missing) = (Setup::new(engine).await?, "Aufträge");
        let _bridge = setup.start_bridge().await?;
        let events = vec![
            NewEvent::new("Order", "large").bytes(vec![0; 1_000_001]),
            NewEvent::new("Order", "invalid").header("payload", "reserved"),
            NewEvent::new("Order", "waiting").destination(missing),
        ];
        setup.fixture.enqueue(events).await?;
        let _relay = setup.fixture.relay("relay")?;
        // A 422 is final only while the destination accepts other events.
        let started = Instant::now();
        while setup.fixture.count("FAILED").await? < 2 {
            ensure!(started.elapsed() < HANG_TIMEOUT, "the invalid events did not become dead letters");
            setup.fixture.insert("valid", 1).await?;
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        setup.wait_for_rows("settled_at IS NULL AND last_error LIKE '%HTTP 404%'", 1).await?;
        setup.create(missing)?;
        setup.drain().await?;

        ensure!(!setup.consume(missing).await?.is_empty(), "the waiting event was lost");
        let retried = "SELECT count(*) FROM outbox_tasks WHERE aggregate_id = 'waiting' AND retry_count > 0";
        ensure!(setup.fixture.number(retried).await? == 0, "the waiting event used a retry");
        let errors = "SELECT last_error FROM outbox_tasks WHERE status = 'FAILED' ORDER BY seq";
        let errors = setup.fixture.texts(errors).await?;
        ensure!(errors.len() == 2 && errors[0].contains("413") && errors[1].contains("422"), "{errors:?}");
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn events_arrive_unchanged_and_without_the_requests_headers() -> Result<()> {
    // In Latin-1, the last bytes of Å and à are a line break and a space.
    const TEXT: &str = "Å 注文 à";
    let mut setup = Setup::new(Engine::Sqlite).await?;
    setup.fixture.environment.push(("OUTBOX_SINKS__BRIDGE__BEARER_TOKEN", "secret".into()));
    let _bridge = setup.start_bridge().await?;
    let mut payloads = HashMap::new();
    for payload in [None, Some(Vec::new()), Some((0..=u8::MAX).collect())] {
        let mut event = NewEvent::new("Order", TEXT).header("tenant", TEXT);
        if let Some(bytes) = &payload {
            event = event.bytes(bytes.clone());
        }
        payloads.insert(event.event_id()?, payload);
        setup.fixture.enqueue(vec![event]).await?;
    }
    let _relay = setup.fixture.relay("relay")?;
    setup.drain().await?;

    let mut received = HashMap::new();
    for mut message in setup.consume(STREAM).await? {
        received.insert(message.id()?, message.body);
        assert_eq!(message.key.as_deref(), Some(TEXT));
        message.headers.retain(|name, _| !name.starts_with("outbox-") && name != "content-type");
        assert_eq!(message.headers, [("tenant".to_owned(), TEXT.to_owned())].into());
    }
    assert_eq!(received, payloads);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_incomplete_request_is_not_published() -> Result<()> {
    let setup = Setup::new(Engine::Sqlite).await?;
    let _bridge = setup.start_bridge().await?;
    for end in ["", "content-length: 2\r\n\r\n{"] {
        let mut connection = TcpStream::connect(("127.0.0.1", setup.bridge_port))?;
        connection.set_read_timeout(Some(HANG_TIMEOUT))?;
        write!(connection, "POST / HTTP/1.1\r\noutbox-seq: 1\r\noutbox-destination: {STREAM}\r\n{end}")?;
        connection.shutdown(Shutdown::Write)?;
        connection.read_to_end(&mut Vec::new())?;
    }
    assert_eq!(setup.consume(STREAM).await?, []);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn check_passes_only_while_the_bridge_and_the_broker_run() -> Result<()> {
    let setup = Setup::new(Engine::Sqlite).await?;
    let output = setup.fixture.outbox_fails(&["check"])?;
    ensure!(output.contains("cannot connect to"), "{output}");
    let _bridge = setup.start_bridge().await?;
    let output = setup.fixture.outbox(&["check"])?;
    ensure!(output.contains("responded to HEAD with 204"), "{output}");
    setup.redis.kill()?;
    let output = setup.fixture.outbox_fails(&["check"])?;
    ensure!(output.contains("responded to HEAD with 503"), "{output}");
    Ok(())
}
