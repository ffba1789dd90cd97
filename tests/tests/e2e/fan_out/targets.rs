//! Tests which copies fan-out makes for sinks and job queues, and what they contain.

use anyhow::Result;
use outbox_store::SINK_IS_DOWN;
use outbox_tests::HANG_TIMEOUT;
use outbox_tests::fixture::{Engine, Fixture, on_both_engines};

use super::receiver::Receiver;
use super::{add_endpoint, assert_contain, drain, event};

const COPIES: &str =
    "SELECT queue || ' ' || event_type FROM outbox_tasks WHERE queue <> 'default' ORDER BY queue, seq";
const SOURCES: &str = "SELECT event_type || ' ' || status || ' ' || coalesce(receipt, last_error, '')
    FROM outbox_tasks WHERE queue = 'default' ORDER BY seq";

/// Creates a database with these settings of the source queue. Every other queue can be a target.
async fn fixture(engine: Engine, receiver: &Receiver, source: &str) -> Result<Fixture> {
    let sink = "type = \"http\"\nallow_private_addresses = true";
    let config = format!(
        "[queues.default]\n{source}\n[queues.jobs]\nworkers = true\n[queues.kept]\nsink = \"hook\"\n\
         [queues.renamed]\nsink = \"hook\"\ndestination = \"own\"\n[queues.customers]\nsink = \"customers\"\n\
         [sinks.hook]\n{sink}\nurl = \"{}\"\n[sinks.customers]\n{sink}\nendpoints = true\n",
        receiver.url("hook")
    );
    Fixture::new(engine, config).await
}

/// Returns a statement that makes the database reject the copies of the type `Rejected` in the queue `jobs`.
fn reject_copies(engine: Engine) -> &'static str {
    match engine {
        Engine::Postgres => {
            "ALTER TABLE outbox_tasks ADD CHECK (queue <> 'jobs' OR event_type <> 'Rejected')"
        }
        Engine::Sqlite => {
            "CREATE TRIGGER reject BEFORE INSERT ON outbox_tasks
             WHEN NEW.queue = 'jobs' AND NEW.event_type = 'Rejected' BEGIN SELECT RAISE(ABORT, 'no'); END"
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn one_drain_delivers_the_copies_with_the_events_content() -> Result<()> {
    on_both_engines(async |engine| {
        let receiver = Receiver::start().await?;
        let mut fixture = fixture(engine, &receiver, "fan_out = { kept = true, renamed = true }").await?;
        let paid = event("7", "Paid").bytes([0, 255]).content_type("a/b").destination("orders");
        let paid = paid.header("X-Outbox-Origin", "forged");
        let id = paid.event_id()?.to_string();
        fixture.enqueue(vec![paid]).await?;
        drain(&fixture, &[])?;

        let mut requests = receiver.take();
        requests.sort_by_key(|request| request.header("outbox-queue").to_owned());
        assert_eq!(requests.len(), 2);
        for (request, destination) in requests.iter().zip(["orders", "own"]) {
            let names =
                ["outbox-aggregate-id", "outbox-event-type", "content-type", "tenant", "outbox-destination"];
            assert_eq!(names.map(|name| request.header(name)), ["7", "Paid", "a/b", "acme", destination]);
            assert_eq!(Vec::from_iter(request.headers.get_all("x-outbox-origin")), [&id]);
            assert_eq!(request.body[..], [0, 255]);
            assert_ne!(request.header("outbox-id"), id);
        }
        assert_eq!(fixture.texts(SOURCES).await?, ["Paid PUBLISHED kept, renamed"]);
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_event_that_cannot_be_routed_becomes_a_dead_letter_without_copies() -> Result<()> {
    on_both_engines(async |engine| {
        let filters = "fan_out.customers = 'event_type == \"Long\"'\nfan_out.jobs = 'headers.region == \"eu\"'\n\
                       fan_out.kept = 'event_type == \"Broken\" and headers.tenant + 1'";
        let mut fixture = fixture(engine, &Receiver::start().await?, filters).await?;
        let in_europe = |name| event("1", name).header("region", "eu");
        let events = vec![event("1", "Unmatched"), in_europe("Broken"), in_europe("Long"), in_europe("Fine")];
        fixture.enqueue(events).await?;
        let key = "k".repeat(2550);
        fixture.execute(&format!("UPDATE outbox_tasks SET aggregate_id = '{key}' WHERE event_type = 'Long'")).await?;
        drain(&fixture, &["queues.default.on_failed=skip"])?;
        let expected = [
            "Unmatched FAILED the event matches no filter in queues.default.fan_out",
            "Broken FAILED the filter queues.default.fan_out.kept failed",
            "Long FAILED the key is too long for a copy in queue \"customers\"",
            "Fine PUBLISHED jobs",
        ];
        assert_contain(&fixture.texts(SOURCES).await?, &expected);
        assert_eq!(fixture.texts(COPIES).await?, ["jobs Fine"]);

        fixture.execute("DELETE FROM outbox_tasks").await?;
        fixture.enqueue(vec![event("1", "Unmatched"), in_europe("Broken"), in_europe("Blocked")]).await?;
        drain(&fixture, &["queues.default.on_unmatched=drop"])?;
        let expected = ["Unmatched PUBLISHED no copies", "Broken FAILED", "Blocked PENDING"];
        assert_contain(&fixture.texts(SOURCES).await?, &expected);
        assert_eq!(fixture.texts(COPIES).await?, [""; 0]);
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_copies_of_a_unique_job_are_merged() -> Result<()> {
    on_both_engines(async |engine| {
        let mut fixture = fixture(engine, &Receiver::start().await?, "fan_out.jobs = true").await?;
        for key in ["a", "a", "b", "a"] {
            fixture.outbox(&["enqueue", "--type", "reindex", "--unique", key, "--payload", "1"])?;
        }
        drain(&fixture, &[])?;
        fixture.outbox(&["work", "jobs", "--once", "--", "true"])?;
        let merged = "SELECT aggregate_id FROM outbox_tasks WHERE receipt LIKE 'merged into %'";
        assert_eq!(fixture.texts(merged).await?, ["reindex/a"; 2]);
        assert_eq!(fixture.count("PUBLISHED").await?, 8);
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_replay_creates_only_the_missing_copies() -> Result<()> {
    on_both_engines(async |engine| {
        let receiver = Receiver::start().await?;
        let mut fixture = fixture(engine, &receiver, "fan_out = { kept = true, customers = true }").await?;
        add_endpoint(&mut fixture, "old", "acme", &receiver.url("old"), None).await?;
        fixture.enqueue(vec![event("1", "Paid")]).await?;
        drain(&fixture, &[])?;
        assert_eq!(receiver.take_types(), ["hook Paid", "old Paid"]);

        add_endpoint(&mut fixture, "new", "acme", &receiver.url("new"), None).await?;
        fixture.outbox(&["replay", "--queue", "default", "--yes"])?;
        drain(&fixture, &["queues.default.fan_out.jobs=true"])?;
        assert_eq!(receiver.take_types(), ["new Paid"]);
        assert_eq!(
            fixture.texts(COPIES).await?,
            ["customers Paid", "customers Paid", "jobs Paid", "kept Paid"]
        );
        let marked = "SELECT queue FROM outbox_tasks WHERE CAST(headers AS TEXT) LIKE '%x-outbox-replay%'";
        assert_eq!(fixture.texts(marked).await?, ["default"], "a new copy is not a replay");

        let copy =
            fixture.texts("SELECT CAST(id AS TEXT) FROM outbox_deliveries WHERE endpoint_id = 'old'").await?;
        fixture.outbox(&["replay", "--id", &copy[0]])?;
        drain(&fixture, &[])?;
        assert_eq!(Vec::from_iter(receiver.take().iter().map(|request| request.header("webhook-id"))), copy);
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_copy_that_the_database_rejects_holds_up_only_its_key_until_it_is_a_dead_letter() -> Result<()> {
    on_both_engines(async |engine| {
        let source = "fan_out.jobs = true\non_failed = \"skip\"\nretry.initial = \"1h\"\nretry.max = \"1h\"";
        let mut fixture = fixture(engine, &Receiver::start().await?, source).await?;
        fixture.execute(reject_copies(engine)).await?;
        let events = [("1", "Before"), ("1", "Rejected"), ("2", "Other"), ("1", "After"), ("2", "Last")];
        fixture.enqueue(events.map(|(key, name)| event(key, name)).into()).await?;
        let _relay = fixture.relay("relay")?;
        let attempts = "SELECT count(*) FROM outbox_tasks WHERE event_type = 'Rejected' AND retry_count = 1";
        fixture.until(attempts, 1, HANG_TIMEOUT).await?;
        fixture
            .until("SELECT count(*) FROM outbox_tasks WHERE status = 'PUBLISHED'", 3, HANG_TIMEOUT)
            .await?;
        assert_eq!(fixture.texts(COPIES).await?, ["jobs Before", "jobs Other", "jobs Last"]);
        assert!(fixture.texts(SOURCES).await?[1].starts_with("Rejected PENDING cannot copy the event"));

        fixture.execute("UPDATE outbox_tasks SET max_retries = 1 WHERE event_type = 'Rejected'").await?;
        fixture.outbox(&["retry-now", "--queue", "default", "--yes"])?;
        fixture
            .until("SELECT count(*) FROM outbox_tasks WHERE status = 'PUBLISHED'", 4, HANG_TIMEOUT)
            .await?;
        assert!(fixture.texts(SOURCES).await?[1].starts_with("Rejected FAILED"));
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn many_rejected_copies_each_use_an_attempt_and_hold_up_no_other_key() -> Result<()> {
    on_both_engines(async |engine| {
        let source = "fan_out.jobs = true\nretry.initial = \"1h\"\nretry.max = \"1h\"";
        let mut fixture = fixture(engine, &Receiver::start().await?, source).await?;
        fixture.execute(reject_copies(engine)).await?;
        let rejected = (0..50).map(|key| event(&key.to_string(), "Rejected"));
        fixture.enqueue(rejected.chain([event("other", "Valid")]).collect()).await?;
        drain(&fixture, &[])?;
        assert_eq!(fixture.texts(COPIES).await?, ["jobs Valid"]);
        assert_eq!(fixture.number("SELECT count(*) FROM outbox_tasks WHERE retry_count = 1").await?, 50);
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failure_of_the_whole_database_uses_no_attempt() -> Result<()> {
    let raise = |condition: &str, level: &str| {
        let statements = vec![
            format!(
                "CREATE FUNCTION fail() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN RAISE {condition}; END$$"
            ),
            format!(
                "CREATE TRIGGER fail BEFORE INSERT ON outbox_tasks FOR EACH {level} EXECUTE FUNCTION fail()"
            ),
        ];
        (Engine::Postgres, statements)
    };
    let broken =
        "CREATE TRIGGER fail BEFORE INSERT ON outbox_tasks BEGIN INSERT INTO missing VALUES (1); END";
    for (engine, fault) in [
        raise("disk_full", "ROW"),
        raise("read_only_sql_transaction", "ROW"),
        raise("io_error", "ROW"),
        // PostgreSQL rejects every write with this condition when it runs out of transaction ids.
        raise("program_limit_exceeded", "STATEMENT"),
        (Engine::Sqlite, vec![broken.to_owned()]),
    ] {
        let source = "fan_out.jobs = true\nmax_retries = 0";
        let mut fixture = fixture(engine, &Receiver::start().await?, source).await?;
        fixture.enqueue(vec![event("1", "Paid"), event("2", "Paid")]).await?;
        for statement in &fault {
            fixture.execute(statement).await?;
        }
        let _relay = fixture.relay("relay")?;
        let has_error = "SELECT count(last_error) FROM outbox_tasks WHERE aggregate_id = '1'";
        fixture.until(has_error, 1, HANG_TIMEOUT).await?;
        let sources = fixture.texts(SOURCES).await?;
        assert!(sources[0].contains(SINK_IS_DOWN), "{fault:?}: {sources:?}");
        assert_eq!(fixture.count("FAILED").await?, 0, "{fault:?}");
    }
    Ok(())
}
