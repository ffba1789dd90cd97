//! Tests the Redis sink against real servers.

use std::fs;
use std::os::unix::fs::symlink;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use async_trait::async_trait;
use outbox_schema::NewEvent;
use outbox_sinks::{ErrorKind, SinkSpec};
use outbox_tests::brokers::free_port;
use outbox_tests::brokers::redis::Redis;
use outbox_tests::certificates::make_certificates;
use outbox_tests::diagnosis::wait_for_authentication_failure;
use outbox_tests::fixture::{Engine, Fixture};
use tempfile::TempDir;
use uuid::Uuid;

use super::{Broker, Received, consume, fidelity, missing, outage, rejected, relay_config, tls};

const TIMEOUT: Duration = Duration::from_secs(60);

pub(crate) struct Server {
    redis: Redis,
    /// Extra settings for `[sinks.broker]`.
    options: String,
}

impl Server {
    pub(crate) fn start(settings: &[&str]) -> Result<Self> {
        Ok(Self { redis: Redis::start(settings)?, options: String::new() })
    }
}

#[async_trait]
impl Broker for Server {
    fn sink(&self) -> String {
        format!("type = \"redis\"\nurl = \"redis://127.0.0.1:{}\"\n{}", self.redis.port(), self.options)
    }

    async fn create(&self, destination: &str) -> Result<()> {
        self.redis.command(&format!("XGROUP CREATE {destination} readers $ MKSTREAM"))?;
        Ok(())
    }

    async fn consume(&self, destination: &str) -> Result<Vec<Received>> {
        consume("redis_streams.py", &[&self.redis.port().to_string(), destination]).await
    }

    async fn kill(&self) -> Result<()> {
        self.redis.kill()
    }

    async fn restart(&self) -> Result<()> {
        self.redis.restart()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn events_arrive_unchanged_on_postgres() -> Result<()> {
    fidelity::run(&Server::start(&[])?, Engine::Postgres, fidelity::Limits::default()).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_outage_loses_no_events_and_counts_no_attempts_on_postgres() -> Result<()> {
    outage::run(&Server::start(&[])?, Engine::Postgres).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn events_wait_for_a_missing_stream_on_sqlite() -> Result<()> {
    missing::run(&Server::start(&[])?, Engine::Sqlite).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_event_passes_a_rejected_one_of_its_key() -> Result<()> {
    let broker = Server::start(&["--proto-max-bulk-len", "1mb"])?;
    let destination = broker.destination("orders");
    broker.create(&destination).await?;
    rejected::run(&broker, &destination, rejected::event(1 << 20)).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tls_with_a_private_ca_and_a_client_certificate() -> Result<()> {
    let files = TempDir::new()?;
    make_certificates(files.path())?;
    let file = |name: &str| files.path().join(name).display().to_string();
    let (ca, cert, key) = (file("ca.crt"), file("server.crt"), file("server.key"));
    let port = free_port()?.to_string();
    let settings = [
        ["--tls-port", &port],
        ["--tls-ca-cert-file", &ca],
        ["--tls-cert-file", &cert],
        ["--tls-key-file", &key],
        ["--tls-auth-clients", "yes"],
    ];
    let server = Server::start(settings.as_flattened())?;
    let sink = format!("type = \"redis\"\nurl = \"rediss://localhost:{port}\"");
    tls::run(&server, &sink, files.path()).await
}

/// A new connection authenticates with the current contents of the password file.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rotated_password_needs_no_restart() -> Result<()> {
    let mut server = Server::start(&[])?;
    server.create("orders").await?;
    server.redis.command("ACL SETUSER relay on >first ~* +@all")?;
    let directory = TempDir::new()?;
    let file = directory.path().join("password");
    fs::write(&file, "first")?;
    server.options = format!("username = \"relay\"\npassword_file = \"{}\"", file.display());
    let mut fixture = Fixture::new(Engine::Sqlite, relay_config(&server, "orders", "")).await?;
    let published = "SELECT count(*) FROM outbox_tasks WHERE status = 'PUBLISHED'";
    let relay = fixture.relay("relay")?;
    fixture.insert("a", 1).await?;
    fixture.until(published, 1, TIMEOUT).await.with_context(|| relay.log())?;

    server.redis.command("ACL SETUSER relay resetpass >second")?;
    server.redis.command("CLIENT KILL USER relay")?;
    fixture.insert("a", 1).await?;
    let refused = fixture.outbox(&["check"]).err().context("`outbox check` should have failed")?.to_string();
    ensure!(refused.contains("authentication failed"), "{refused}");
    wait_for_authentication_failure(&fixture).await.with_context(|| relay.log())?;
    fs::write(&file, "second\n")?;
    fixture.until(published, 2, TIMEOUT).await.with_context(|| relay.log())?;
    let output = relay.log();
    ensure!(!output.contains("first") && !output.contains("second"), "a password is shown: {output}");
    Ok(())
}

/// Without a password, the first command that fails is `INFO`, or `SELECT` if the URL names a database.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_missing_password_is_an_authentication_error() -> Result<()> {
    let server = Server::start(&[])?;
    server.redis.command("CONFIG SET requirepass secret")?;
    for database in [0, 1] {
        let url = format!("redis://127.0.0.1:{}/{database}", server.redis.port());
        let spec: SinkSpec = serde_json::from_value(serde_json::json!({ "type": "redis", "url": url }))?;
        let sink = spec.build("broker").map_err(anyhow::Error::msg)?;
        let reached = sink.into_internal().reach(tokio::time::Instant::now() + TIMEOUT).await;
        ensure!(reached.as_ref().is_err_and(|error| error.about == ErrorKind::Authentication), "{reached:?}");
    }
    Ok(())
}

/// An event becomes a dead letter if it is too large or has a header named `payload`. An event stays pending
/// if its destination is not a stream. Other events are unaffected.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_invalid_events_become_dead_letters() -> Result<()> {
    let server = Server::start(&["--proto-max-bulk-len", "1mb"])?;
    server.create("orders").await?;
    server.redis.command("SET taken by-a-string")?;
    let retry = "retry = { initial = \"100ms\", factor = 2.0, max = \"1s\", jitter = 0.2 }";
    let mut fixture = Fixture::new(Engine::Sqlite, relay_config(&server, "orders", retry)).await?;
    let (large, named, taken) = (Uuid::now_v7(), Uuid::now_v7(), Uuid::now_v7());
    let mut events: Vec<NewEvent> = (0..100).map(|n| event(&format!("good{}", n % 7), n)).collect();
    events.insert(50, NewEvent::new("Order", "large").id(large).bytes(vec![7; (1 << 20) + 1]));
    events.insert(30, event("named", 0).id(named).header("payload", "mine"));
    events.insert(10, event("taken", 0).id(taken).destination("taken"));
    fixture.enqueue(events).await?;
    let relay = fixture.relay("relay")?;
    let published = "SELECT count(*) FROM outbox_tasks WHERE status = 'PUBLISHED'";
    fixture.until(published, 100, TIMEOUT).await.with_context(|| relay.log())?;
    fixture.until("SELECT count(*) FROM outbox_tasks WHERE status = 'FAILED'", 2, TIMEOUT).await?;
    fixture.until("SELECT count(*) FROM outbox_blocked_keys", 3, TIMEOUT).await?;
    for (id, status, retried, cause) in [
        (large, "FAILED", 1, "proto-max-bulk-len"),
        (named, "FAILED", 1, "header `payload`"),
        (taken, "PENDING", 0, "`taken` is not a stream: WRONGTYPE"),
    ] {
        let row = format!(
            "SELECT count(*) FROM outbox_tasks WHERE id = '{id}' AND status = '{status}' AND
             retry_count = {retried} AND last_error LIKE '%{cause}%'"
        );
        fixture.until(&row, 1, TIMEOUT).await.with_context(|| format!("{cause}: {}", relay.log()))?;
    }
    ensure!(server.consume("orders").await?.len() == 100);

    server.redis.command("DEL taken")?;
    server.create("taken").await?;
    fixture.until(published, 101, TIMEOUT).await
}

fn event(key: &str, n: i64) -> NewEvent {
    NewEvent::new("Order", key).json_text(format!("{{\"n\": {n}}}"))
}

/// The events of one key span several Redis transactions. If Redis runs out of memory partway through, the
/// events stay in order and the failure does not count toward `max_retries`.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn running_out_of_memory_is_an_outage() -> Result<()> {
    let server = Server::start(&["--maxmemory", "6mb", "--maxmemory-policy", "noeviction"])?;
    server.create("orders").await?;
    let mut fixture = Fixture::new(Engine::Sqlite, relay_config(&server, "orders", "")).await?;
    let text = |n: i64| format!("{{\"n\": {n}, \"pad\": \"{}\"}}", "x".repeat(5000));
    fixture.enqueue((0..3000).map(|n| event("hot", n).json_text(text(n))).collect()).await?;
    let relay = fixture.relay("relay")?;
    relay.wait_for_log("OOM", TIMEOUT).await?;
    ensure!(fixture.count("FAILED").await? == 0, "an event became a dead letter");
    server.redis.command("CONFIG SET maxmemory 0")?;
    fixture.until("SELECT count(*) FROM outbox_tasks WHERE status = 'PUBLISHED'", 3000, TIMEOUT).await?;
    ensure!(fixture.number("SELECT count(*) FROM outbox_tasks WHERE retry_count > 0").await? == 0);
    let seqs = server
        .consume("orders")
        .await?
        .iter()
        .map(|message| Ok(message.headers["outbox-seq"].parse()?))
        .collect::<Result<Vec<i64>>>()?;
    ensure!(seqs.len() == 3000 && seqs.is_sorted(), "{} entries, sorted: {}", seqs.len(), seqs.is_sorted());
    Ok(())
}

/// One relay serves two queues, each with its own Redis server. An outage of one server must not affect the
/// other server's queue.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_outage_of_one_server_does_not_affect_another() -> Result<()> {
    let (down, up) = (Server::start(&[])?, Server::start(&[])?);
    for server in [&down, &up] {
        server.create("orders").await?;
    }
    down.kill().await?;
    let queue = |name: &str, server: &Server| {
        format!(
            "[queues.{name}]\nsink = \"{name}\"\ndestination = \"orders\"\n[sinks.{name}]\n{}\n",
            server.sink()
        )
    };
    let config = [queue("down", &down), queue("up", &up)].concat();
    let mut fixture = Fixture::new(Engine::Sqlite, config).await?;
    let port = free_port()?;
    let relay = fixture.relay_listening("relay", &format!("127.0.0.1:{port}"))?;
    for round in 0..20 {
        let of = |queue| (0..50).map(move |n| event(&format!("k{}", n % 10), round * 50 + n).queue(queue));
        fixture.enqueue(of("down").chain(of("up")).collect()).await?;
    }
    let delivered =
        |queue| format!("SELECT count(*) FROM outbox_tasks WHERE queue = '{queue}' AND status = 'PUBLISHED'");
    fixture.until(&delivered("up"), 1000, TIMEOUT).await.with_context(|| relay.log())?;
    ensure!(fixture.number(&delivered("down")).await? == 0, "delivered to a dead server");
    let end = tokio::time::Instant::now() + TIMEOUT;
    loop {
        let ready = http_get(port, "/readyz").await?;
        if ready.starts_with("HTTP/1.1 503") && ready.contains("down") {
            break;
        }
        ensure!(tokio::time::Instant::now() < end, "/readyz does not report the unavailable sink: {ready}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    down.restart().await?;
    fixture.until(&delivered("down"), 1000, TIMEOUT).await.with_context(|| relay.log())?;
    ensure!(fixture.number("SELECT count(*) FROM outbox_tasks WHERE retry_count > 0").await? == 0);
    Ok(())
}

async fn http_get(port: u16, path: &str) -> Result<String> {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    let mut stream = tokio::net::TcpStream::connect(("127.0.0.1", port)).await?;
    let request = format!("GET {path} HTTP/1.1\r\nhost: 127.0.0.1\r\nconnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).await?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await?;
    Ok(answer)
}

/// After a failover, the configured address points to a new primary. The sink must reconnect, even though the
/// old primary is still reachable as a replica.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_sink_reconnects_to_the_new_primary_after_a_failover() -> Result<()> {
    let names = TempDir::new()?;
    let socket = |name: &str| names.path().join(name).display().to_string();
    let (old, new) = (
        Server::start(&["--unixsocket", &socket("old")])?,
        Server::start(&["--unixsocket", &socket("new")])?,
    );
    for server in [&old, &new] {
        server.create("orders").await?;
    }
    symlink(socket("old"), socket("master"))?;
    let by_port = format!("redis://127.0.0.1:{}", old.redis.port());
    let config = relay_config(&old, "orders", "").replace(&by_port, &format!("unix://{}", socket("master")));
    let mut fixture = Fixture::new(Engine::Sqlite, config).await?;
    let relay = fixture.relay("relay")?;
    fixture.insert("a", 5).await?;
    let published = "SELECT count(*) FROM outbox_tasks WHERE status = 'PUBLISHED'";
    fixture.until(published, 5, TIMEOUT).await.with_context(|| relay.log())?;

    old.redis.command(&format!("REPLICAOF 127.0.0.1 {}", new.redis.port()))?;
    fixture.insert("a", 5).await?;
    relay.wait_for_log("READONLY", TIMEOUT).await?;
    symlink(socket("new"), socket("next"))?;
    std::fs::rename(socket("next"), socket("master"))?;
    fixture.until(published, 10, TIMEOUT).await.with_context(|| relay.log())?;
    ensure!(new.consume("orders").await?.len() == 5, "the new primary should have the five later events");
    ensure!(fixture.number("SELECT count(*) FROM outbox_tasks WHERE retry_count > 0").await? == 0);
    Ok(())
}

/// `outbox check` reports authentication failures, durability settings, missing streams and missing replicas.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn check_reports_server_status_and_errors() -> Result<()> {
    let server = Server::start(&["--appendfsync", "everysec", "--requirepass", "hunter2"])?;
    let check = |sink: String| async move {
        let fixture = Fixture::new(
            Engine::Sqlite,
            format!(
                "[queues.default]\nsink = \"broker\"\ndestination = \"orders\"\n[sinks.broker]\n{sink}\n"
            ),
        )
        .await?;
        let output = fixture.outbox(&["check"]);
        anyhow::Ok(output.unwrap_or_else(|error| format!("{error:#}")))
    };
    let output = check(server.sink()).await?;
    ensure!(output.contains("FAIL") && output.contains("NOAUTH"), "{output}");
    let output = check(server.sink() + "password = \"wrong\"").await?;
    ensure!(output.contains("FAIL") && output.contains("authentication failed"), "{output}");
    let output = check(server.sink() + "password = \"hunter2\"").await?;
    ensure!(output.contains("Redis ") && output.contains("appendfsync everysec"), "{output}");
    ensure!(output.contains("FAIL") && output.contains("stream `orders` does not exist"), "{output}");
    let output = check(server.sink() + "password = \"hunter2\"\nwait_replicas = 1").await?;
    ensure!(output.contains("has 0 replicas") && !output.contains("hunter2"), "{output}");
    Ok(())
}

/// With `wait_replicas`, events are only marked as published after the replica confirms them. `outbox check`
/// warns until this and the other durability settings are safe.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn delivery_waits_for_replica_confirmation() -> Result<()> {
    let master = Server {
        redis: Redis::start(&[])?,
        options: "wait_replicas = 1\nwait_timeout = \"300ms\"".to_owned(),
    };
    master.create("orders").await?;
    let mut fixture = Fixture::new(Engine::Sqlite, relay_config(&master, "orders", "")).await?;
    let relay = fixture.relay("relay")?;
    fixture.insert("a", 5).await?;
    relay.wait_for_log("0 of 1 replicas confirmed", TIMEOUT).await?;
    ensure!(fixture.count("PUBLISHED").await? == 0, "events were published before a replica confirmed them");
    let replica = Redis::start(&["--replicaof", "127.0.0.1", &master.redis.port().to_string()])?;
    fixture.until("SELECT count(*) FROM outbox_tasks WHERE status = 'PUBLISHED'", 5, TIMEOUT).await?;
    let length: i64 = replica.command("XLEN orders")?.trim_start_matches(':').parse()?;
    ensure!(length >= 5, "the replica has only {length} entries");

    let risks = ["wait_replicas", "max_length", "no-appendfsync-on-rewrite"];
    master.redis.command("CONFIG SET no-appendfsync-on-rewrite yes")?;
    let output = fixture.outbox(&[
        "check",
        "--set=sinks.broker.wait_replicas=0",
        "--set=sinks.broker.max_length=9",
    ])?;
    ensure!(risks.iter().all(|risk| output.contains(risk)), "{output}");
    ensure!(output.matches("durability of sink broker").count() == risks.len(), "{output}");
    master.redis.command("CONFIG SET no-appendfsync-on-rewrite no")?;
    let output = fixture.outbox(&["check"])?;
    ensure!(!output.contains("durability of"), "{output}");
    ensure!(fixture.number("SELECT count(*) FROM outbox_tasks WHERE retry_count > 0").await? == 0);
    Ok(())
}

/// A failover begins when a replica is promoted, and the old master then discards the entries that it accepts.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn by_default_a_master_gets_no_events_after_its_replica_is_promoted() -> Result<()> {
    let master = Server::start(&["--repl-diskless-sync-delay", "0"])?;
    master.create("orders").await?;
    let replica = Redis::start(&["--replicaof", "127.0.0.1", &master.redis.port().to_string()])?;
    ensure!(master.redis.command("WAIT 1 0")? == ":1", "the replica is online");
    let mut fixture = Fixture::new(Engine::Sqlite, relay_config(&master, "orders", "")).await?;

    master.redis.command("ACL SETUSER relay on >hunter2 ~* +@all -wait")?;
    let login = ["--set=sinks.broker.username=relay", "--set=sinks.broker.password=hunter2"];
    let output = fixture.outbox_fails(&["check", login[0], login[1]])?;
    ensure!(output.contains("+wait") && output.contains("wait_replicas"), "{output}");

    let relay = fixture.relay("relay")?;
    fixture.insert("a", 5).await?;
    fixture.until("SELECT count(*) FROM outbox_tasks WHERE status = 'PUBLISHED'", 5, TIMEOUT).await?;
    ensure!(replica.command("XLEN orders")? == ":5");
    replica.command("REPLICAOF NO ONE")?;
    master.redis.command("CLIENT KILL TYPE replica")?;
    fixture.insert("a", 5).await?;
    relay.wait_for_log("has lost a replica", TIMEOUT).await?;
    ensure!(master.redis.command("XLEN orders")? == ":5" && fixture.count("PUBLISHED").await? == 5);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn check_rejects_a_sentinel() -> Result<()> {
    let sentinel = Server { redis: Redis::start(&["--sentinel"])?, options: String::new() };
    let fixture = Fixture::new(Engine::Sqlite, relay_config(&sentinel, "orders", "")).await?;
    let output = fixture.outbox_fails(&["check"])?;
    ensure!(output.contains("is a Sentinel"), "{output}");
    Ok(())
}
