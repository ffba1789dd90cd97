//! Opens upgraded copies of the databases that the releases saved.

use std::ffi::OsStr;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Result, ensure};
use outbox_tests::fixture::{Database, Engine, Fixture};
use outbox_tests::postgres::{Options, psql, shared};
use rusqlite::config::DbConfig;
use tempfile::TempDir;

use super::{RELEASES, released};

/// At this age of a database, the leases of its events and jobs have not expired yet.
pub(super) const LEASES_HELD: Duration = Duration::from_mins(1);
/// At this age, all leases have expired and all retries are due, but retention deletes nothing.
pub(super) const LEASES_EXPIRED: Duration = Duration::from_hours(1);

/// The file in the test's directory to which all queues deliver.
pub(super) const SINK_FILE: &str = "events";

const QUEUES_BEFORE_JOBS: &str = r#"
[queues]
default = { sink = "s" }
down = { sink = "s" }
flight = { sink = "s" }
nobody = { sink = "s" }
paused = { sink = "s" }
slow = { sink = "s" }
strict = { sink = "s", on_failed = "block" }
unordered = { sink = "s", ordering = "none" }
"#;

/// The queues of the relay that wrote the databases of 722e7b8.
const QUEUES_WITH_JOBS: &str = r#"
[queues]
default = { sink = "s" }
flight = { sink = "s" }
hooks = { sink = "s" }
replays = { sink = "s" }
throttled = { sink = "s", max_in_flight = 5, rate_limit = "100/s" }
cron = { workers = true }
limited = { workers = true, lease = "10m", max_in_flight = 1, rate_limit = "600/m" }
mail = { workers = true, lease = "10m", max_retries = 7 }
ranked = { workers = true, ordering = "none" }

[workers]
listen = "off"
"#;

/// The job queues in the databases of 722e7b8, including those that only `outbox work` served.
pub(super) const JOB_QUEUES: [&str; 7] =
    ["cron", "limited", "lost", "mail", "ranked", "scripts", "unstarted"];

/// The data that an upgrade must preserve. Each entry is a query without its `SELECT` keyword.
const PRESERVED: [&str; 18] = [
    "seq, id, queue, aggregate_type, aggregate_id, event_type, CAST(payload AS TEXT) AS payload, payload_bytes, content_type, \
     CAST(headers AS TEXT) AS headers, destination, CAST(status AS TEXT) AS status, retry_count, max_retries, lost_count, \
     priority, last_error, receipt, created_at, settled_at, failed_at FROM outbox_tasks",
    "queue, paused FROM outbox_queues",
    "token, queue, relay, lease_until FROM outbox_claims",
    "no, at, who, what, filter, events, undone_at FROM outbox_actions",
    "action, id, queue FROM outbox_action_events",
    "seq, at, error FROM outbox_tries",
    "relay, version, host, started_at FROM outbox_relays",
    "seq, available_at, claim_token, held_since FROM outbox_tasks",
    "queue, ordered, job_policy, limited FROM outbox_queues",
    "token, job_id, worker, lease_ms, keep, key_type, key_id FROM outbox_claims",
    "queue, aggregate_type, aggregate_id, hold_after, released FROM outbox_blocked_keys",
    "no, state, total, selected, processed, command, interval_us FROM outbox_actions",
    "action, id, delivered_at, receipt FROM outbox_action_events",
    "action, ordinal, id, change, target FROM outbox_action_selection",
    "queue, job_type, retry_count FROM outbox_acked",
    "queue, max_in_flight, rate_count, rate_seconds, bucket_full_at FROM outbox_limits",
    "name, created_at, last_tick, last_id FROM outbox_schedules",
    "source, options, pending, adopted_at FROM outbox_adoptions",
];

/// How many of the first entries of `PRESERVED` apply to each release.
const PRESERVED_COUNTS: [usize; RELEASES.len()] = [3, 7, 18];

/// Copies the database saved from `release` and returns the copy's URL. The copy is not upgraded. A SQLite
/// file is placed in `directory`.
pub(crate) async fn restore(release: &str, engine: Engine, directory: &Path) -> Result<String> {
    if engine == Engine::Sqlite {
        let file = directory.join("released.db");
        std::fs::copy(released(release, "sqlite.db"), &file)?;
        return Ok(format!("sqlite://{}", file.display()));
    }
    let url = shared().create_database().await?;
    let program = Options::installed()?.bin.join("psql");
    let load = [OsStr::new("-q"), "-v".as_ref(), "ON_ERROR_STOP=1".as_ref(), "-f".as_ref()];
    let loaded =
        Command::new(program).args(load).arg(released(release, "postgres.sql")).arg(&url).output()?;
    ensure!(loaded.status.success(), "{}", String::from_utf8_lossy(&loaded.stderr));
    Ok(url)
}

/// Shifts all timestamps by the same amount, so that the last change to an event is `age` ago. The tests
/// therefore do not depend on today's date. Triggers are off, because they would see a manual change.
fn set_age(engine: Engine, url: &str, age: Duration) -> Result<()> {
    let seconds = age.as_secs();
    if engine == Engine::Postgres {
        let script = format!(
            "SET session_replication_role = replica;
             SELECT format('UPDATE %I SET %I = %2$I + make_interval(secs => %s)', table_name, column_name,
                           (SELECT extract(epoch FROM now() - max(updated_at)) - {seconds} FROM outbox_tasks))
             FROM information_schema.columns JOIN pg_tables ON (schemaname, tablename) = (table_schema, table_name)
             WHERE table_schema = 'public' AND udt_name = 'timestamptz' \\gexec"
        );
        return psql(url, &script);
    }
    let mut connection = rusqlite::Connection::open(url.trim_start_matches("sqlite://"))?;
    connection.set_db_config(DbConfig::SQLITE_DBCONFIG_ENABLE_TRIGGER, false)?;
    // SQLite has no timestamp type, but no other number is in the range of Unix times in milliseconds.
    let updates = format!(
        "SELECT group_concat(format('UPDATE %s SET %s = %s + %d WHERE %s BETWEEN 1e12 AND 1e13',
                                    tables.name, columns.name, columns.name, shift, columns.name), ';')
         FROM sqlite_schema AS tables, pragma_table_info(tables.name) AS columns,
              (SELECT (unixepoch() - {seconds}) * 1000 - max(updated_at) AS shift FROM outbox_tasks)
         WHERE tables.type = 'table' AND columns.type IN ('INTEGER', 'REAL')"
    );
    let transaction = connection.transaction()?;
    transaction.execute_batch(&transaction.query_row(&updates, [], |row| row.get::<_, String>(0))?)?;
    Ok(transaction.commit()?)
}

/// Upgrades a copy of a release's database that was last written `age` ago, and checks that no stored row is
/// lost or changed.
pub(super) async fn upgraded(
    release: &str,
    engine: Engine,
    directory: &TempDir,
    age: Duration,
) -> Result<Fixture> {
    let url = restore(release, engine, directory.path()).await?;
    set_age(engine, &url, age)?;
    let index = RELEASES.iter().take_while(|other| **other != release).count();
    let preserved = &PRESERVED[..PRESERVED_COUNTS[index]];
    // SQLite has a single payload column, and the value's type distinguishes text from bytes.
    let binary = if engine == Engine::Sqlite { "typeof(payload)" } else { "payload_bytes" };
    let preserved: Vec<String> = preserved.iter().map(|rows| rows.replace("payload_bytes", binary)).collect();
    let mut database = Database::connect(engine, &url).await?;
    for (n, rows) in preserved.iter().enumerate() {
        database.execute(&format!("CREATE TABLE before_{n} AS SELECT {rows}")).await?;
    }
    let queues = if matches!(release, "b04bd5a" | "43ef3df") { QUEUES_BEFORE_JOBS } else { QUEUES_WITH_JOBS };
    let sink =
        format!("[sinks.s]\ntype = \"file\"\npath = \"{}\"\n", directory.path().join(SINK_FILE).display());
    let mut fixture = Fixture::with_url(engine, url, [queues, &sink].concat()).await?;
    for (n, rows) in preserved.iter().enumerate() {
        let lost = format!("SELECT count(*) FROM (SELECT * FROM before_{n} EXCEPT SELECT {rows}) AS lost");
        ensure!(fixture.number(&lost).await? == 0, "{release}, {engine:?}: the upgrade changed {rows}");
    }
    Ok(fixture)
}

/// Returns the id of the event whose type is `name`. In the saved databases, the type names the event's state.
pub(super) async fn id_of(fixture: &mut Fixture, name: &str) -> Result<String> {
    Ok(fixture
        .texts(&format!("SELECT CAST(id AS TEXT) FROM outbox_tasks WHERE event_type = '{name}'"))
        .await?
        .concat())
}

/// Returns the token that the release gave to the worker of the running job whose type is `name`.
pub(super) async fn token_of(fixture: &mut Fixture, name: &str) -> Result<String> {
    let query = format!(
        "SELECT job_id || '.' || token FROM outbox_claims JOIN outbox_tasks ON id = job_id
         WHERE event_type = '{name}'"
    );
    Ok(fixture.texts(&query).await?.concat())
}
