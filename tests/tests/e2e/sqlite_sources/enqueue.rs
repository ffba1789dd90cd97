//! Enqueues into a source with `outbox-schema` and with SQL, and checks what arrives.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use outbox_schema::{Enqueued, NewEvent};
use outbox_sinks::scripted::Delivery;
use outbox_tests::fixture::{Engine, on_both_engines};
use outbox_tests::sqlite_shell::shell;
use sqlx::{Connection, SqliteConnection};

use super::{Setup, is_empty};

const SOURCE: &str = "data/shop.db";
const JSON: Option<&str> = Some("application/json");
const BINARY: Option<&str> = Some("application/octet-stream");
const TEXT: Option<&str> = Some("text/plain");

#[derive(Clone, Copy, Debug)]
enum Driver {
    Sqlx,
    Rusqlite,
}

impl Driver {
    /// Enqueues the first event by itself and the others as a batch, and ends the transaction with the statement `end`.
    async fn enqueue(
        self,
        file: &Path,
        events: impl IntoIterator<Item = NewEvent>,
        end: &'static str,
    ) -> Result<Vec<Enqueued>> {
        let mut batch: Vec<_> = events.into_iter().collect();
        let first = batch.remove(0);
        let mut outcomes = Vec::new();
        match self {
            Self::Sqlx => {
                let mut connection =
                    SqliteConnection::connect(&format!("sqlite://{}", file.display())).await?;
                sqlx::query("BEGIN").execute(&mut connection).await?;
                outcomes.push(outbox_schema::enqueue(&mut connection, first).await?);
                outcomes.extend(outbox_schema::enqueue_all(&mut connection, batch).await?);
                sqlx::query(end).execute(&mut connection).await?;
                connection.close().await?;
            }
            Self::Rusqlite => {
                let connection = rusqlite::Connection::open(file)?;
                connection.execute_batch("BEGIN")?;
                outcomes.push(outbox_schema::rusqlite::enqueue(&connection, first)?);
                outcomes.extend(outbox_schema::rusqlite::enqueue_all(&connection, batch)?);
                connection.execute_batch(end)?;
            }
        }
        Ok(outcomes)
    }
}

fn header<'a>(delivery: &'a Delivery, name: &str) -> Option<&'a str> {
    delivery.headers.iter().find_map(|(key, value)| (key == name).then_some(value.as_str()))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn committed_events_of_both_drivers_arrive_unchanged_and_in_order() -> Result<()> {
    let (odd_json, long_json) =
        (r#" {"b":1, "a":"é\u0000","a":1e400} "#, format!("\"{}\"", "é".repeat(20_000)));
    on_both_engines(async |engine| {
        let setup = Setup::new(engine, SOURCE).await?;
        let file = setup.create(SOURCE, "wal")?;
        let mut expected = Vec::new();
        for driver in [Driver::Sqlx, Driver::Rusqlite] {
            let event = || NewEvent::new("Order", "Zoë");
            driver.enqueue(&file, [event(), event(), event()], "ROLLBACK").await?;
            let json = |text: &str| (event().json_text(text), Some(text.as_bytes().to_vec()), JSON);
            let binary = |bytes: &[u8]| (event().bytes(bytes), Some(bytes.to_vec()), BINARY);
            let described = || event().event_type("Paid").destination("payments").header("tenant", "Åcme");
            let cases = || {
                [
                    (
                        described().bytes(*b"a,b").content_type("text/csv"),
                        Some(b"a,b".to_vec()),
                        Some("text/csv"),
                    ),
                    json(odd_json),
                    json(&long_json),
                    json("7"),
                    binary(b"{}"),
                    binary(b""),
                    binary(&b"\0\xff".repeat(20_000)),
                    (event(), None, None),
                ]
            };
            let outcomes = driver.enqueue(&file, cases().map(|(event, ..)| event), "COMMIT").await?;
            let sent = cases().into_iter().zip(outcomes);
            expected.extend(sent.map(|((event, body, kind), outcome)| (event.id(outcome.id()), body, kind)));
        }
        setup.store.outbox(&["run", "--once"])?;

        let delivered = setup.sink.delivered();
        assert_eq!(delivered.len(), expected.len());
        for ((delivery, (event, body, content_type)), seq) in delivered.iter().zip(expected).zip(1..) {
            assert_eq!((delivery.id, delivery.key()), (event.event_id()?, ("Order", "Zoë")));
            ensure!(delivery.body() == body, "the payload of row {seq} was changed");
            assert_eq!(
                (delivery.event_type.as_deref(), delivery.destination.as_deref()),
                (event.get_event_type(), event.get_destination())
            );
            assert_eq!(
                ["content-type", "tenant", "x-outbox-original-seq", "x-outbox-source"]
                    .map(|name| header(delivery, name)),
                [content_type, event.get_header("tenant"), Some(&seq.to_string()), None]
            );
        }
        ensure!(is_empty(&file));
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn text_that_is_not_json_arrives_as_plain_text_unless_it_has_a_content_type() -> Result<()> {
    on_both_engines(async |engine| {
        let setup = Setup::new(engine, SOURCE).await?;
        let insert = "INSERT INTO outbox_tasks (aggregate_type, aggregate_id, payload, content_type)
                      SELECT 'Order', '1', * FROM (VALUES ('é {', NULL), ('', NULL), ('a' || char(0, 98), NULL), ('a,b', 'text/csv'))";
        shell(&setup.create(SOURCE, "delete")?, insert)?;
        setup.store.outbox(&["run", "--once"])?;
        let delivered = setup.sink.delivered();
        let found: Vec<_> = delivered.iter().map(|each| (each.body(), header(each, "content-type"))).collect();
        let expected = [("é {", TEXT), ("", TEXT), ("a\0b", TEXT), ("a,b", Some("text/csv"))];
        assert_eq!(found, expected.map(|(text, content_type)| (Some(text.into()), content_type)));
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_repeated_key_is_reported_while_its_row_exists_and_is_always_delivered_once() -> Result<()> {
    let setup = Setup::new(Engine::Sqlite, SOURCE).await?;
    let file = setup.create(SOURCE, "delete")?;
    let event = |key| NewEvent::new("Order", "1").idempotency_key(key);
    let id = |key| {
        anyhow::Ok(outbox_schema::rusqlite::id_for_key(&rusqlite::Connection::open(&file)?, "default", key)?)
    };
    let (paid, sent) = (id("paid")?, id("sent")?);
    // The second round repeats events whose rows the relay has deleted.
    for driver in [Driver::Sqlx, Driver::Rusqlite] {
        let outcomes = [paid, sent].map(|id| [Enqueued::Inserted(id), Enqueued::Duplicate(id)]);
        assert_eq!(
            driver.enqueue(&file, ["paid", "paid", "sent", "sent"].map(event), "COMMIT").await?,
            outcomes.concat()
        );
        assert_eq!(driver.enqueue(&file, [event("paid")], "COMMIT").await?, [Enqueued::Duplicate(paid)]);
        setup.store.outbox(&["run", "--once"])?;
        assert_eq!(setup.sink.delivered().iter().map(|each| each.id).collect::<Vec<_>>(), [paid, sent]);
        ensure!(is_empty(&file));
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_file_of_version_1_needs_no_migration_and_keeps_its_ids() -> Result<()> {
    let setup = Setup::new(Engine::Sqlite, SOURCE).await?;
    let file = setup.store.path(SOURCE);
    rusqlite::Connection::open(&file)?
        .execute_batch(include_str!("../../../../migrations/sqlite-source/0001_source.sql"))?;
    ensure!(setup.store.outbox(&["migrate", "up"])?.contains("source: nothing to do"));
    Driver::Sqlx
        .enqueue(&file, [NewEvent::new("Order", "1").idempotency_key("invoice:123:send-email")], "COMMIT")
        .await?;
    setup.store.outbox(&["run", "--once"])?;
    assert_eq!(setup.sink.delivered()[0].id.to_string(), "16eaf48c-094e-86b1-943e-b7ee0b31fd8c");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn jobs_from_the_library_and_the_views_run_merge_and_wait_as_in_a_store() -> Result<()> {
    const DAY: Duration = Duration::from_secs(86_400);
    on_both_engines(async |engine| {
        let mut setup = Setup::new(engine, SOURCE).await?;
        let file = setup.create(SOURCE, "wal")?;
        for driver in [Driver::Sqlx, Driver::Rusqlite] {
            let job = |name: &str| NewEvent::keyless().queue("mail").event_type("send").bytes(name);
            let jobs =
                [job("library").priority(3).max_retries(2), job("unique").unique_key("a"), job("later").delay(DAY)];
            driver.enqueue(&file, jobs, "COMMIT").await?;
        }
        let views = "INSERT INTO outbox_enqueue_job (queue, type, payload, priority, max_retries) VALUES ('mail', 'send', 'view', 3, 2);
                     INSERT INTO outbox_enqueue_job (queue, type, payload, available_at)
                     VALUES ('mail', 'send', 'later', (unixepoch() + 86400) * 1000);
                     INSERT INTO outbox_enqueue_unique_job (queue, type, unique_key, payload)
                     VALUES ('mail', 'send', 'a', 'unique'), ('mail', 'send', 'b', 'other'), ('mail', 'send', 'b', 'other')";
        shell(&file, views)?;

        let path = setup.store.path("runs");
        let record = format!("echo \"$(cat)\" >>'{}'", path.display());
        setup.store.outbox(&["work", "mail", "--once", "--", "sh", "-c", &record])?;
        let runs = std::fs::read_to_string(path).context("no job has run")?;
        let mut runs: Vec<_> = runs.lines().collect();
        runs.sort_unstable();
        assert_eq!(runs, ["library", "library", "other", "unique", "view"]);
        assert_eq!(shell(&file, "SELECT group_concat(payload) FROM outbox_tasks")?, "later,later,later");

        let is_due_tomorrow = match engine {
            Engine::Postgres => "available_at - created_at BETWEEN '23 hours' AND '25 hours'",
            Engine::Sqlite => "(available_at - created_at) / 3.6e6 BETWEEN 23 AND 25",
        };
        for condition in [is_due_tomorrow, "priority = 3 AND max_retries = 2"] {
            let count = setup.store.number(&format!("SELECT count(*) FROM outbox_tasks WHERE {condition}")).await?;
            assert_eq!(count, 3, "{engine:?}: {condition}");
        }
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_merged_job_has_the_newest_payload_after_the_store_is_lost() -> Result<()> {
    on_both_engines(async |engine| {
        let setup = Setup::new(engine, SOURCE).await?;
        let file = setup.create(SOURCE, "wal")?;
        let requests = "INSERT INTO outbox_enqueue_unique_job (queue, type, unique_key, payload, available_at) VALUES
            ('mail', 'price', 'failed', '100', NULL), ('mail', 'price', 'failed', '200', NULL), ('mail', 'price', 'failed', '300', NULL),
            ('mail', 'price', 'delayed', '1', (unixepoch() + 86400) * 1000), ('mail', 'price', 'delayed', '2', NULL),
            ('mail', 'price', 'completed', '3', NULL), ('mail', 'price', 'completed', '4', NULL)";
        shell(&file, requests)?;
        let retry = "queues.mail.retry={initial=\"1h\", max=\"1h\"}";
        setup.store.outbox(&["work", "mail", "--once", "--set", retry, "--", "sh", "-c", "test $(cat) != 300"])?;
        assert_eq!(shell(&file, "SELECT group_concat(payload) FROM outbox_tasks")?, "100,200,300,1,2");

        let mut replacement = Setup::new(engine, &file.to_string_lossy()).await?;
        let path = replacement.store.path("runs");
        let record = format!("echo \"$(cat)\" >>'{}'", path.display());
        replacement.store.outbox(&["work", "mail", "--once", "--", "sh", "-c", &record])?;
        assert_eq!(BTreeSet::from_iter(std::fs::read_to_string(path)?.lines()), BTreeSet::from(["2", "300"]));
        let waiting = "SELECT CAST(payload AS text) FROM outbox_tasks WHERE status = 'PENDING'";
        assert_eq!(replacement.store.texts(waiting).await?, ["2"]);
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_invalid_row_fails_its_insert_or_becomes_a_dead_letter_but_is_never_ignored() -> Result<()> {
    let mut setup = Setup::new(Engine::Sqlite, SOURCE).await?;
    let file = setup.create(SOURCE, "delete")?;
    let insert = |column: &str, value: &str| {
        let columns = format!("{column}, aggregate_type, aggregate_id");
        shell(
            &file,
            &format!("INSERT OR IGNORE INTO outbox_tasks ({columns}) VALUES ({value}, 'Order', '1')"),
        )
    };
    for (column, value) in [("id", "NULL"), ("available_at", "datetime()"), ("payload", "7"), ("held", "1")] {
        ensure!(insert(column, value).is_err(), "{column} = {value} was accepted");
    }
    let dead_letters = [("available_at", Engine::Sqlite.infinity()), ("id", "17"), ("event_type", "x'ff'")];
    for (column, value) in dead_letters {
        insert(column, value)?;
    }
    insert("available_at", "-9223372036854775808")?;
    setup.store.outbox(&["run", "--once", "--set=queues.default.on_failed=skip"])?;

    let errors = "SELECT last_error FROM outbox_tasks WHERE status = 'FAILED' ORDER BY seq";
    let errors = setup.store.texts(errors).await?;
    assert_eq!((errors.len(), setup.keys().len()), (dead_letters.len(), 1), "{errors:?}");
    for ((error, (column, _)), seq) in errors.iter().zip(dead_letters).zip(1..) {
        ensure!(error.starts_with(&format!("source row {seq}: {column}: ")), "{error}");
    }
    Ok(())
}
