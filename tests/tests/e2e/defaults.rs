//! Tests order, retention and held events with default settings, on both stores.

use anyhow::Result;
use outbox_tests::fixture::{Engine, Fixture};

const NULL_SINK: &str = "[queues.default]\nsink = \"out\"\n[sinks.out]\ntype = \"null\"\n";
const ENGINES: [Engine; 2] = [Engine::Sqlite, Engine::Postgres];

/// Inserts an event that becomes a dead letter, and a valid one with the same key.
async fn insert_pair(fixture: &mut Fixture, queue: &str, aggregate_type: &str) -> Result<()> {
    let key = format!("'{queue}', '{aggregate_type}', '1'");
    let columns = "queue, aggregate_type, aggregate_id, headers, max_retries";
    fixture
        .execute(&format!("INSERT INTO outbox_tasks ({columns}) VALUES ({key}, '[]', 0), ({key}, NULL, 0)"))
        .await
}

async fn waiting_types(fixture: &mut Fixture) -> Result<Vec<String>> {
    fixture.texts("SELECT aggregate_type FROM outbox_tasks WHERE status = 'PENDING' ORDER BY seq").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_dead_letter_blocks_its_key_until_one_run_skips_it() -> Result<()> {
    for engine in ENGINES {
        let mut fixture = Fixture::new(engine, NULL_SINK.to_owned()).await?;
        for aggregate_type in ["Order", "outbox-schedule"] {
            insert_pair(&mut fixture, "default", aggregate_type).await?;
        }
        fixture.outbox(&["run", "--once"])?;
        assert_eq!(waiting_types(&mut fixture).await?, ["Order"], "{engine:?}");
        fixture.outbox(&["run", "--once", "--set=queues.default.on_failed=skip"])?;
        assert_eq!(fixture.count("PUBLISHED").await?, 2, "{engine:?}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_failed_job_blocks_its_key_unless_it_has_none_or_is_a_schedules() -> Result<()> {
    for engine in ENGINES {
        let mut fixture = Fixture::new(engine, String::new()).await?;
        for aggregate_type in ["Account", "outbox-schedule", "outbox-job"] {
            insert_pair(&mut fixture, "mail", aggregate_type).await?;
        }
        fixture.outbox(&["work", "mail", "--once", "--", "true"])?;
        assert_eq!(waiting_types(&mut fixture).await?, ["Account"], "{engine:?}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_run_with_nothing_to_deliver_deletes_all_expired_events() -> Result<()> {
    for engine in ENGINES {
        let mut fixture = Fixture::new(engine, NULL_SINK.to_owned()).await?;
        insert_expired(&mut fixture, engine).await?;
        fixture.outbox(&["run", "--once"])?;
        assert_eq!(fixture.count("PUBLISHED").await?, 0, "{engine:?}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn retention_does_not_wait_for_the_next_sweep() -> Result<()> {
    for engine in ENGINES {
        let mut fixture = Fixture::new(engine, format!("[sweeper]\ninterval = \"1h\"\n{NULL_SINK}")).await?;
        insert_expired(&mut fixture, engine).await?;
        let _relay = fixture.relay("relay")?;
        fixture.until("SELECT count(*) FROM outbox_tasks", 0, outbox_tests::HANG_TIMEOUT).await?;
    }
    Ok(())
}

/// Inserts more expired events than one round of the sweeper deletes.
async fn insert_expired(fixture: &mut Fixture, engine: Engine) -> Result<()> {
    let long_ago = if engine == Engine::Sqlite { "n" } else { "to_timestamp(n)" };
    fixture
        .execute(&format!(
            "INSERT INTO outbox_tasks (aggregate_type, aggregate_id, status, settled_at)
             WITH RECURSIVE numbers (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM numbers WHERE n < 23000)
             SELECT 'Order', '1', 'PUBLISHED', {long_ago} FROM numbers"
        ))
        .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_event_inserted_with_infinity_stays_held_and_a_restored_one_stays_parked() -> Result<()> {
    for engine in ENGINES {
        let (mut fixture, infinity) = (Fixture::new(engine, NULL_SINK.to_owned()).await?, engine.infinity());
        insert_pair(&mut fixture, "default", "Order").await?;
        let insert = "INSERT INTO outbox_tasks (aggregate_type, aggregate_id, available_at";
        fixture.execute(&format!("{insert}) VALUES ('Order', '1', {infinity})")).await?;
        for command in [&["run", "--once"][..], &["failed", "discard", "--all"], &["run", "--once"]] {
            fixture.outbox(command)?;
        }
        assert_eq!(
            (fixture.count("PUBLISHED").await?, fixture.count("PENDING").await?),
            (1, 1),
            "{engine:?}"
        );

        let overriding = if engine == Engine::Sqlite { "" } else { "OVERRIDING SYSTEM VALUE" };
        let rows = format!("('Restored', '1', {infinity}, 4), ('Restored', '1', {infinity}, 5)");
        fixture.execute(&format!("{insert}, seq) {overriding} VALUES {rows}")).await?;
        let parked = format!(
            "SELECT aggregate_type FROM outbox_tasks WHERE available_at = {infinity} AND status = 'PENDING'"
        );
        assert_eq!(fixture.texts(&parked).await?, ["Restored"; 2], "{engine:?}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn on_sqlite_a_future_time_in_seconds_delays_its_event() -> Result<()> {
    let mut fixture = Fixture::new(Engine::Sqlite, NULL_SINK.to_owned()).await?;
    fixture
        .execute(
            "INSERT INTO outbox_tasks (aggregate_type, aggregate_id, available_at) VALUES ('zero', '1', 0),
             ('past', '1', unixepoch() - 1), ('tomorrow', '1', unixepoch() + 86400), ('never', '1', unixepoch('9999-12-31'))",
        )
        .await?;
    fixture.outbox(&["run", "--once"])?;
    assert_eq!(waiting_types(&mut fixture).await?, ["tomorrow", "never"]);
    let hours = "SELECT (min(available_at) - created_at + 1800000) / 3600000 FROM outbox_tasks";
    assert_eq!(fixture.number(hours).await?, 24);
    Ok(())
}
