//! Tests how valid and invalid rows become events, jobs and dead letters.

use anyhow::{Result, ensure};
use futures_util::future::try_join_all;
use outbox_sinks::scripted::Delivery;
use outbox_tests::fixture::{Engine, Fixture};
use sha2::{Digest, Sha256};
use time::OffsetDateTime;
use uuid::Uuid;

use super::kinds::{Columns, Kind, Session, Source, all_kinds, on_each};
use super::setup::{Setup, header, source_seq};

/// Lets valid rows pass the invalid ones, which have the same key.
const SKIP: &str = "on_failed = \"skip\"";
const ID: &str = "'0198f0c2-7e1a-7c3e-9d4e-2f1b6a5c8d90'";
const DEAD: &str = "failed_at IS NOT NULL";
const MAIL_QUEUE: &str = "[queues.mail]\nworkers = true";

/// A row, and the text that its dead letter's error must contain.
type InvalidRow = (Columns<'static>, &'static str);

const INVALID_ROWS: &[InvalidRow] = &[
    (&[("headers", "'[]'")], "headers: "),
    (&[("headers", r#"'{"a": 1}'"#)], "headers: "),
    (&[("aggregate_type", "''")], "aggregate_type: "),
    (&[("max_retries", "-1")], "max_retries: "),
    (&[("inserted_us", "0")], "inserted_us: "),
    (&[("event_type", "'vetoed'")], "the store rejected it: "),
];
/// The types of PostgreSQL's columns reject these.
const MISTYPED_ROWS: &[InvalidRow] = &[
    (&[("headers", "'{'")], "headers: "),
    (&[("id", "'17'")], "id: "),
    (&[("priority", "1 << 40")], "priority: "),
];
const INVALID_MYSQL_ROWS: &[InvalidRow] = &[
    (&[("payload", "REPEAT('x', 20 << 20)")], "payload: "),
    (&[("id", ID), ("idempotency_key", "'paid'")], "idempotency_key"),
    (&[("aggregate_id", "REPEAT('k', 5000)")], "aggregate_id: "),
    (&[("aggregate_id", r"'a\0b'")], "aggregate_id: "),
    (&[("event_type", "REPEAT('é', 200)")], "event_type: "),
    (&[("delay_seconds", "1 << 60")], "delay_seconds: "),
];
const INVALID_SQLITE_ROWS: &[InvalidRow] = &[
    (&[("payload", "zeroblob(20 << 20)")], "payload: "),
    (&[("aggregate_id", "hex(zeroblob(2500))")], "aggregate_id: "),
    (&[("aggregate_id", "'a' || char(0) || 'b'")], "aggregate_id: "),
    (&[("event_type", "hex(zeroblob(200))")], "event_type: "),
    (&[("available_at", "1 << 60")], "available_at: "),
];
const INVALID_POSTGRES_ROWS: &[InvalidRow] = &[
    (&[("payload", "repeat('x', 20 << 20)::bytea")], "payload: "),
    (&[("payload", "'1'"), ("json", "'2'")], "payload"),
    (&[("id", ID), ("idempotency_key", "'paid'")], "idempotency_key"),
    (&[("aggregate_id", "repeat('k', 5000)")], "aggregate_id: "),
    (&[("event_type", "repeat('é', 200)")], "event_type: "),
    (&[("available_at", "'infinity'")], "available_at: "),
    (&[("available_at", "'294276-01-01 UTC'")], "available_at: "),
];

/// Makes MySQL truncate a value that is too long.
async fn leave_strict_mode(setup: &mut Setup<'_>) -> Result<()> {
    setup.execute(setup.kind.dialect("SET sql_mode = ''", "", "")).await
}

/// Makes the store reject events of the type `vetoed`.
async fn add_veto(store: &mut Fixture) -> Result<()> {
    let statements: &[&str] = match store.engine() {
        Engine::Postgres => &[
            "CREATE FUNCTION veto() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RAISE ''no''; END'",
            "CREATE TRIGGER veto BEFORE INSERT ON outbox_tasks FOR EACH ROW WHEN (new.event_type = 'vetoed')
             EXECUTE FUNCTION veto()",
        ],
        Engine::Sqlite => {
            &["CREATE TRIGGER veto BEFORE INSERT ON outbox_tasks WHEN new.event_type = 'vetoed'
                             BEGIN SELECT raise(ABORT, 'no'); END"]
        }
    };
    for statement in statements {
        store.execute(statement).await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_invalid_row_is_a_dead_letter_and_stays_until_that_is_discarded() -> Result<()> {
    on_each(all_kinds(), async |kind, engine| {
        let mut setup = Setup::of(kind, engine, SKIP).await?;
        add_veto(&mut setup.store).await?;
        let rows = [
            INVALID_ROWS,
            kind.dialect(MISTYPED_ROWS, MISTYPED_ROWS, &[]),
            kind.dialect(INVALID_MYSQL_ROWS, INVALID_SQLITE_ROWS, INVALID_POSTGRES_ROWS),
        ]
        .concat();
        leave_strict_mode(&mut setup).await?;
        for (index, (columns, _)) in rows.iter().enumerate() {
            setup.insert(columns).await?;
            setup.insert(&[("payload", &format!("'{index}'"))]).await?;
        }
        let valid: Vec<_> = (0..rows.len()).map(|index| index.to_string()).collect();
        let invalid = i64::try_from(rows.len())?;

        let relay = setup.store.relay("relay")?;
        // A retry cannot send a dead letter that has no payload.
        for command in [&["retry"][..], &["failed", "discard"]] {
            setup.until_stored(DEAD, invalid, &relay).await?;
            setup.until_rows("TRUE", invalid, &relay).await?;
            for source in &setup.sources {
                let own = source.in_store();
                let select =
                    format!("SELECT last_error FROM outbox_tasks WHERE {DEAD} AND {own} ORDER BY seq");
                let errors = setup.store.texts(&select).await?;
                let tenant = source.tenant.as_ref().map(|name| format!(" of {name}")).unwrap_or_default();
                for ((error, (_, text)), seq) in errors.iter().zip(&rows).zip((1..).step_by(2)) {
                    let start = format!("source row {seq}{tenant}: ");
                    ensure!(error.starts_with(&start) && error.contains(text), "{error}");
                }
            }
            assert_eq!(setup.rows(&format!("LENGTH({}) = 20 << 20", kind.payload_column())).await?, 1);
            setup.succeeds(&[command, &["--queue", "default", "--yes"]].concat()).await?;
        }
        setup.until_empty(&relay).await?;
        assert_eq!(setup.payloads(), valid);
        setup.store.check_invariants().await
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rows_that_cannot_be_delivered_hold_up_only_their_own_keys() -> Result<()> {
    on_each(all_kinds(), async |kind, engine| {
        let mut setup = Setup::of(kind, engine, "on_failed = \"block\"").await?;
        leave_strict_mode(&mut setup).await?;
        setup.insert(&[("queue", "'unknown'")]).await?;
        setup.insert(&[("queue", &format!("'{}'", "q".repeat(500))), ("aggregate_id", "'3'")]).await?;
        setup.insert(&[("headers", "'[]'")]).await?;
        setup.insert(&[("payload", "'follower'")]).await?;
        setup.insert(&[("payload", "'other'"), ("aggregate_id", "'2'")]).await?;
        setup.succeeds(&["run", "--once"]).await?;
        assert_eq!((setup.payloads(), setup.rows("TRUE").await?), (vec!["other".to_owned()], 4));

        for source in &setup.sources {
            let key = format!("Order/{}", source.key("1"));
            setup.succeeds(&["failed", "discard", "--key", &key, "--yes"]).await?;
        }
        setup.succeeds(&["run", "--once"]).await?;
        assert_eq!(setup.payloads(), ["other", "follower"]);
        assert_eq!((setup.rows("TRUE").await?, setup.rows("queue = 'default'").await?), (2, 0));
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn payloads_of_every_kind_and_size_arrive_unchanged_and_in_order() -> Result<()> {
    let small: [&[u8]; 9] = [
        b"{not json",
        b"\xff\x00\xc3",
        b"\"\xff\"",
        b"",
        b"null",
        br#" {"b":1, "a":1,"a":123456789012345678901234567890} "#,
        br#""\u0000""#,
        br#""\ud800""#,
        "\"\u{1f600}\"".as_bytes(),
    ];
    on_each(all_kinds(), async |kind, engine| {
        let mut payloads: Vec<(_, String, Option<Vec<u8>>)> =
            small.iter().map(|bytes| ("payload", kind.bytes(bytes, 1), Some(bytes.to_vec()))).collect();
        // The relay fetches these separately, and one batch cannot hold them all.
        for (index, (byte, length)) in
            [(b'[', 20_000), (b'x', 9 << 20), (0xfe, 9 << 20)].into_iter().enumerate()
        {
            payloads
                .insert(index * 2 + 1, ("payload", kind.bytes(&[byte], length), Some(vec![byte; length])));
        }
        payloads.push(("payload", "NULL".to_owned(), None));
        if kind.is_postgres() {
            let large = format!("[ \"{}\"]", "é".repeat(20_000));
            for json in small[4..].iter().copied().chain([large.as_bytes()]) {
                payloads.push(("json", format!("'{}'", str::from_utf8(json)?), Some(json.to_vec())));
            }
        }

        let mut setup = Setup::of(kind, engine, "").await?;
        for (column, expression, _) in &payloads {
            setup.insert(&[(column, expression)]).await?;
        }
        setup.succeeds(&["run", "--once"]).await?;
        let errors = setup.store.texts("SELECT last_error FROM outbox_tasks WHERE last_error <> ''").await?;
        for source in &setup.sources {
            let delivered = setup.delivered_from(source);
            ensure!(delivered.len() == payloads.len(), "{errors:?}");
            for (delivery, (_, expression, expected)) in delivered.iter().zip(&payloads) {
                ensure!(delivery.body() == *expected, "{expression:.100} was changed or is out of order");
            }
        }
        assert_eq!(setup.rows("TRUE").await?, 0);
        Ok(())
    })
    .await
}

/// Returns the id of the event for a row that has its own. This derivation is permanent, because consumers deduplicate by it.
fn event_id(source: &Source, own: Uuid) -> Uuid {
    let Some(name) = &source.tenant else { return own };
    let mut bytes = own.into_bytes();
    bytes[6..].copy_from_slice(&Sha256::digest(format!("{name}\0{own}"))[6..16]);
    Uuid::new_v8(bytes)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn columns_reach_the_message_and_unset_ones_get_their_defaults() -> Result<()> {
    on_each(all_kinds(), async |kind, engine| {
        let mut setup = Setup::of(kind, engine, "").await?;
        setup.execute(kind.dialect("SET time_zone = '+09:00'", "", "SET TIME ZONE 9")).await?;
        setup.execute("ALTER TABLE outbox_tasks ADD COLUMN note TEXT").await?;
        let before = OffsetDateTime::now_utc().unix_timestamp();
        let mut texts = vec!["event_type", "content_type", "destination"];
        texts.extend(kind.dialect(
            &["headers", "id", "idempotency_key", "queue"][..],
            &["headers"],
            &["idempotency_key", "queue"],
        ));
        let others = kind.dialect(
            &["delay_seconds", "priority", "max_retries"][..],
            &["available_at", "max_retries"],
            &["headers", "id", "available_at", "priority", "max_retries"],
        );
        setup.insert(&texts.iter().map(|&name| (name, "''")).collect::<Vec<_>>()).await?;
        setup.insert(&texts.iter().chain(others).map(|&name| (name, "NULL")).collect::<Vec<_>>()).await?;
        let after = OffsetDateTime::now_utc().unix_timestamp();
        let full = [
            ("id", "'0198F0C27E1A7C3E9D4E2F1B6A5C8D90'"),
            ("aggregate_id", "'Zoë \u{1f600}'"),
            ("event_type", "'Paid'"),
            ("content_type", "'text/plain'"),
            ("destination", "'payments'"),
            ("headers", r#"'{"tenant": "Åcme"}'"#),
            ("priority", "7"),
            ("max_retries", "3"),
            ("note", "'ignored'"),
        ];
        setup.insert(&full).await?;
        setup.succeeds(&["run", "--once"]).await?;

        for source in &setup.sources {
            let mut delivered = setup.delivered_from(source);
            delivered.sort_by_key(source_seq);
            assert_eq!(delivered.iter().map(source_seq).collect::<Vec<_>>(), [Some(1), Some(2), Some(3)]);
            for unset in &delivered[..2] {
                assert_eq!(
                    (unset.queue.as_str(), &unset.event_type, &unset.destination),
                    ("default", &None, &None)
                );
                let inserted = (unset.id.as_u128() >> 80) / 1000;
                ensure!(
                    (before..=after).contains(&i64::try_from(inserted)?),
                    "{} has the wrong time",
                    unset.id
                );
            }
            let full: &Delivery = &delivered[2];
            assert_eq!(
                (full.id, full.key()),
                (event_id(source, ID.trim_matches('\'').parse()?), ("Order", &*source.key("Zoë \u{1f600}")))
            );
            assert_eq!(
                (full.event_type.as_deref(), full.destination.as_deref()),
                (Some("Paid"), Some("payments"))
            );
            assert_eq!(
                (header(full, "content-type"), header(full, "tenant")),
                (Some("text/plain"), Some("Åcme"))
            );
        }
        assert_eq!(setup.stored("priority = 7 AND max_retries = 3").await?, 1);
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_repeated_id_or_idempotency_key_is_delivered_once() -> Result<()> {
    on_each(all_kinds(), async |kind, engine| {
        let mut setup = Setup::of(kind, engine, "").await?;
        let key = ["--aggregate-type=Order", "--aggregate-id=1", "--idempotency-key=shipped", "--payload=0"];
        setup.succeeds(&[&["enqueue"], &key[..]].concat()).await?;
        assert_eq!(setup.rows("TRUE").await?, 0);
        let (by_id, by_key) = (("id", ID), ("idempotency_key", "'paid'"));
        let identities = [by_id, by_id, by_key, by_key, ("idempotency_key", "'shipped'")];
        // A source's keys have other ids than the store's own. A SQLite source has no idempotency keys.
        let (identities, expected): (_, &[&str]) = match kind {
            Kind::MySql | Kind::Postgres => (&identities[..], &["0", "1", "3", "5"]),
            Kind::MySqlDatabases | Kind::PostgresDatabases | Kind::PostgresSchemas => {
                (&identities[..], &["1", "3", "5"])
            }
            Kind::Files => (&identities[..2], &["1"]),
        };
        // The second round repeats events that are already delivered.
        for _ in 0..2 {
            for (&identity, payload) in identities.iter().zip(1..) {
                let insert = kind.insert(&[identity, ("payload", &format!("'{payload}'"))]);
                setup
                    .execute(&format!(
                        "{insert} {}",
                        kind.dialect("", "ON CONFLICT (id) DO NOTHING", "ON CONFLICT DO NOTHING")
                    ))
                    .await?;
            }
            setup.succeeds(&["run", "--once"]).await?;
            assert_eq!(setup.payloads(), expected);
            assert_eq!(setup.rows("TRUE").await?, 0);
        }
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_invalid_job_never_runs_and_absorbs_no_valid_one() -> Result<()> {
    on_each(all_kinds(), async |kind, engine| {
        let mut setup = Setup::of(kind, engine, &format!("{MAIL_QUEUE}\n{SKIP}")).await?;
        let (valid, invalid) = ("NULL", "'[]'");
        let jobs = [
            ("outbox-job", "plain", invalid),
            ("outbox-unique", "reindex/first", invalid),
            ("outbox-unique", "reindex/first", valid),
            ("outbox-unique", "reindex/last", valid),
            ("outbox-unique", "reindex/last", invalid),
            ("outbox-unique", "reindex/merged", valid),
            ("outbox-unique", "reindex/merged", valid),
            ("outbox-unique", "reindex/merged", valid),
        ];
        for (job_kind, key, headers) in jobs {
            let (job_kind, key) = (format!("'{job_kind}'"), format!("'{key}'"));
            let job = [
                ("aggregate_type", &*job_kind),
                ("aggregate_id", &key),
                ("payload", &key),
                ("headers", headers),
            ];
            setup.insert(&[&job[..], &[("queue", "'mail'"), ("event_type", "'reindex'")]].concat()).await?;
        }
        let runs = setup.store.path("runs");
        let record = format!("echo \"ran $(cat)\" >>'{}'", runs.display());
        setup.succeeds(&["work", "mail", "--once", "--", "sh", "-c", &record]).await?;

        let mut runs: Vec<_> = std::fs::read_to_string(runs)?.lines().map(str::to_owned).collect();
        runs.sort();
        // Unique jobs of different tenants are not merged.
        let expected = ["ran reindex/first", "ran reindex/last", "ran reindex/merged"];
        assert_eq!(runs, expected.map(|run| vec![run; setup.sources.len()]).concat(), "{kind:?}, {engine:?}");
        assert_eq!(setup.stored(&format!("{DEAD} AND last_error LIKE 'source row %: headers: %'")).await?, 3);
        assert_eq!((setup.rows("TRUE").await?, setup.rows("headers IS NOT NULL").await?), (3, 3));
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_row_is_deleted_when_its_last_copy_is_finished() -> Result<()> {
    on_each(all_kinds(), async |kind, engine| {
        let queues =
            format!("{MAIL_QUEUE}\n[queues.all]\n{SKIP}\n[queues.all.fan_out]\ndefault = true\nmail = true");
        let mut setup = Setup::of(kind, engine, &queues).await?;
        setup.insert(&[("queue", "'all'"), ("headers", "'[]'")]).await?;
        setup.insert(&[("queue", "'all'"), ("payload", "'copied'")]).await?;
        let relay = setup.store.relay("relay")?;
        setup.until_stored(DEAD, 1, &relay).await?;
        setup.until_stored("queue = 'default' AND status = 'PUBLISHED'", 1, &relay).await?;
        setup.until_rows("held", 2, &relay).await?;
        setup.succeeds(&["work", "mail", "--once", "--", "cat"]).await?;
        setup.until_rows("headers IS NULL", 0, &relay).await?;
        assert_eq!(setup.payloads(), ["copied"]);
        assert_eq!(
            (setup.stored("queue = 'mail'").await?, setup.stored("receipt = 'copied'").await?),
            (1, 1)
        );
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_committed_rows_are_delivered_even_if_they_commit_late_or_come_from_a_trigger() -> Result<()> {
    // SQLite has one writer at a time, so no commit is late.
    on_each(all_kinds().into_iter().filter(|&(kind, _)| kind != Kind::Files), async |kind, engine| {
        let mut setup = Setup::of(kind, engine, "").await?;
        let forward = kind.insert(&[("id", "NEW.id"), ("payload", "NEW.body")]);
        let (columns, action) = if kind.is_postgres() {
            let body = format!("$$ BEGIN {forward}; RETURN NULL; END $$");
            setup
                .execute(&format!("CREATE FUNCTION forward() RETURNS trigger LANGUAGE plpgsql AS {body}"))
                .await?;
            ("id uuid PRIMARY KEY, body bytea", "EXECUTE FUNCTION forward()")
        } else {
            ("id CHAR(36) PRIMARY KEY, body JSON", &*forward)
        };
        setup.execute(&format!("CREATE TABLE events ({columns})")).await?;
        setup
            .execute(&format!("CREATE TRIGGER forward AFTER INSERT ON events FOR EACH ROW {action}"))
            .await?;
        let relay = setup.store.relay("relay")?;
        let mut slow = try_join_all(setup.sources.iter().map(|source| Session::open(&source.url))).await?;
        for (late, early, end) in [("1", "2", "ROLLBACK"), ("3", "4", "COMMIT")] {
            let id = Uuid::now_v7();
            let write = format!("BEGIN; INSERT INTO events VALUES ('{id}', '{late}'); DELETE FROM events");
            try_join_all(slow.iter_mut().map(|session| session.execute(&write))).await?;
            setup.delivers(early, &relay).await?;
            setup.until_empty(&relay).await?;
            try_join_all(slow.iter_mut().map(|session| session.execute(end))).await?;
        }
        setup.until_empty(&relay).await?;
        assert_eq!(setup.payloads(), ["2", "4", "3"]);
        Ok(())
    })
    .await
}
