//! Tests what an operator learns about waiting work before anything pages: its size, its composition, its history and
//! its cause.

mod composition;
mod history;
mod notes;
mod retries;
mod size;

use anyhow::{Context, Result};
use outbox_tests::HANG_TIMEOUT;
use outbox_tests::fixture::{Engine, Fixture};
use outbox_tests::postgres::psql;
use outbox_tests::process::Relay;
use serde_json::Value;

use crate::bulk_actions::{document, words};

const HOUR: i64 = 3600;

/// Creates a database with these job queues, whose policies have the given settings.
async fn job_queues(engine: Engine, queues: &[&str], settings: &str) -> Result<Fixture> {
    let policy =
        |queue| format!("[queues.{queue}]\nworkers = true\nlease = '1h'\nretry.initial = '3h'\n{settings}\n");
    let config = queues.iter().map(policy).collect::<String>();
    let fixture = Fixture::new(engine, config).await?;
    for queue in queues {
        work(&fixture, queue, "true")?;
    }
    Ok(fixture)
}

/// Runs a shell script for each due job.
fn work(fixture: &Fixture, queue: &str, script: &str) -> Result<()> {
    fixture.outbox(&["work", queue, "--once", "--", "sh", "-c", script]).map(drop)
}

/// Inserts `count` rows with the aggregate type `Tenant`. The SQL expressions in `values` can use the row's number `n`.
async fn insert(fixture: &mut Fixture, count: u32, columns: &str, values: &str) -> Result<()> {
    let statement = format!(
        "WITH RECURSIVE numbers (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM numbers WHERE n < {count})
         INSERT INTO outbox_tasks (aggregate_type, {columns}) SELECT 'Tenant', {values} FROM numbers"
    );
    fixture.execute(&statement).await
}

/// Inserts `count` ready jobs with different keys.
async fn enqueue(fixture: &mut Fixture, queue: &str, count: u32, job_type: &str) -> Result<()> {
    let values = format!("'{queue}', '{job_type}' || n, '{job_type}'");
    insert(fixture, count, "queue, aggregate_id, event_type", &values).await
}

/// Returns the database's time plus some seconds, as SQL.
fn now_plus(engine: Engine, seconds: i64) -> String {
    match engine {
        Engine::Postgres => format!("now() + interval '{seconds} seconds'"),
        Engine::Sqlite => format!("(unixepoch() + {seconds}) * 1000"),
    }
}

/// Advances `seq` as a hundred million rows of other queues would.
async fn skip_seq_values(fixture: &mut Fixture) -> Result<()> {
    let statement = match fixture.engine() {
        Engine::Postgres => {
            "SELECT setval('outbox_tasks_seq_seq', nextval('outbox_tasks_seq_seq') + 100000000)"
        }
        Engine::Sqlite => "UPDATE sqlite_sequence SET seq = seq + 100000000 WHERE name = 'outbox_tasks'",
    };
    fixture.execute(statement).await
}

fn json_of(fixture: &Fixture, command: &str) -> Result<Value> {
    document(&fixture.outbox(&words(&format!("{command} --format json")))?)
}

/// Returns the first object of a JSON array that has this value.
fn find<'a>(array: &'a Value, key: &str, value: &str) -> Result<&'a Value> {
    let found = array.as_array().into_iter().flatten().find(|object| object[key] == value);
    found.with_context(|| format!("no {key} is {value:?} in {array}"))
}

/// Returns one value of each object in a JSON array.
fn column(array: &Value, key: &str) -> Value {
    array.as_array().into_iter().flatten().map(|object| object[key].clone()).collect()
}

/// Starts a worker with one slot, and waits until it runs a job that lasts as long as the fixture.
async fn hold_a_job(fixture: &mut Fixture, queue: &str) -> Result<Relay> {
    let directory = fixture.path("").display().to_string();
    let script = r#"while [ -e "$0" ]; do sleep 1; done"#;
    let worker = fixture.start(&["work", queue, "--", "sh", "-c", script, &directory])?;
    let running = format!("SELECT count(*) FROM outbox_claims WHERE queue = '{queue}'");
    fixture.until(&running, 1, HANG_TIMEOUT).await?;
    Ok(worker)
}

/// Makes the first `count` statements on `outbox_tasks` that contain `text` hang until PostgreSQL cancels them. A lock
/// would hold up the other statements too. With constraint exclusion, the planner evaluates the constraint's function.
async fn hang_statements(fixture: &mut Fixture, text: &str, count: i64) -> Result<()> {
    let database = fixture.texts("SELECT current_database()::text").await?.concat();
    let script = format!(
        "CREATE SEQUENCE hangs;
         CREATE FUNCTION hang() RETURNS boolean IMMUTABLE LANGUAGE plpgsql AS $$ BEGIN
             IF strpos(current_query(), '{text}') > 0 AND nextval('public.hangs') <= {count} THEN PERFORM pg_sleep(3600); END IF;
             RETURN true;
         END $$;
         ALTER TABLE outbox_tasks ADD CHECK (hang());
         ALTER DATABASE {database} SET constraint_exclusion = on;"
    );
    psql(&fixture.url, &script)
}
