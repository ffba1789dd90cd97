//! Opens upgraded copies of the databases that the releases saved.

use std::time::Duration;

use anyhow::{Context, Result, ensure};
use outbox_tests::fixture::{Database, Engine, Fixture};
use outbox_tests::released::{RELEASES, position, restore_with_age};
use tempfile::TempDir;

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
"#;

/// The queues of the relay that wrote the databases of 5e9f2d13, without [`ROUTED_QUEUES`]. Later releases have them too.
const QUEUES_WITH_UNIQUE_JOBS: &str = r#"
[queues]
archive = { sink = "s" }
default = { sink = "s" }
flight = { sink = "s" }
hooks = { sink = "s" }
replays = { sink = "s" }
throttled = { sink = "s", max_in_flight = 5, rate_limit = "100/s", rate_burst = 10 }
bulk = { workers = true, lease = "1h", published = "delete" }
cron = { workers = true }
exports = { workers = true, lease = "1h", ordering = "none", max_in_flight_per_key = 1 }
limited = { workers = true, lease = "1h", max_in_flight = 1, rate_limit = "600/m", rate_burst = 5 }
mail = { workers = true, lease = "1h", max_retries = 7, alert_after_waiting = "3h", alert_after_running = "4h" }
ranked = { workers = true, ordering = "none" }
receipts = { workers = true }
reports = { workers = true }
search = { workers = true, lease = "1h" }
"#;

/// The queues that lead to endpoints. Only a test that has replaced the endpoints' URLs may serve them.
pub(super) const ROUTED_QUEUES: [&str; 4] = ["customers", "invoices", "orders", "partners"];

/// The job queues that 5e9f2d13 added to [`JOB_QUEUES`].
pub(super) const LATER_JOB_QUEUES: [&str; 5] = ["bulk", "exports", "receipts", "reports", "search"];

/// The job queues that later releases added. Each test configures those that it needs.
pub(super) const UNCONFIGURED_JOB_QUEUES: [&str; 11] = [
    "ages",
    "blocked",
    "capped",
    "interrupted",
    "offset",
    "ordering-off",
    "ordering-on",
    "rescheduled",
    "rounds",
    "slowed",
    "unlimited",
];

/// The queues of the events from the saved sources.
pub(super) const SOURCE_QUEUES: [&str; 9] = [
    "mysql-events",
    "mysql-fan-out",
    "mysql-paused",
    "postgres-events",
    "postgres-fan-out",
    "postgres-paused",
    "sqlite-events",
    "sqlite-fan-out",
    "sqlite-paused",
];

/// A release whose databases have [`JOB_QUEUES`] and an adopted table, and the numbers of its recorded actions.
#[derive(Clone, Copy)]
pub(super) struct JobRelease {
    pub(super) name: &'static str,
    pub(super) discard: &'static str,
    /// The actions that cancelled running jobs.
    pub(super) cancels: [&'static str; 2],
    /// The interrupted replay.
    pub(super) replay: &'static str,
}

pub(super) const JOB_RELEASES: [JobRelease; 6] = [
    JobRelease { name: "722e7b8", discard: "8", cancels: ["9", "10"], replay: "12" },
    JobRelease { name: "5e9f2d13", discard: "17", cancels: ["18", "19"], replay: "21" },
    JobRelease { name: "d180041f", discard: "27", cancels: ["28", "29"], replay: "31" },
    JobRelease { name: "c840a1a1", discard: "28", cancels: ["29", "30"], replay: "32" },
    JobRelease { name: "477eae71", discard: "28", cancels: ["29", "30"], replay: "32" },
    JobRelease { name: "df1cebfa", discard: "28", cancels: ["29", "30"], replay: "32" },
];

pub(super) const LATEST: JobRelease = JOB_RELEASES[JOB_RELEASES.len() - 1];

/// The job queues in the databases since 722e7b8, including those that only `outbox work` served.
pub(super) const JOB_QUEUES: [&str; 7] =
    ["cron", "limited", "lost", "mail", "ranked", "scripts", "unstarted"];

/// The data that an upgrade must preserve. Each entry is a query without its `SELECT` keyword.
const PRESERVED: [&str; 35] = [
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
    "id, queue, tenant, url, secret, event_types, created_at, disabled_at, failing_since, last_error FROM outbox_endpoints",
    "id, endpoint_id, tenant, event_id, status, attempts, error, next_attempt_at FROM outbox_deliveries",
    "seq, count, first_at, last_at, reason FROM outbox_snoozes",
    "queue, rate_burst FROM outbox_limits",
    "name, paused_at, checked_until FROM outbox_schedules",
    "name, id, scheduled_at, is_manual, status FROM outbox_schedule_runs",
    "id, paused_until FROM outbox_endpoints",
    "queue, block_after_due_at, block_after_seq FROM outbox_queues",
    "queue, aggregate_type, aggregate_id, round_from, round_to FROM outbox_blocked_keys",
    "token, slot_key_type, slot_key_id FROM outbox_claims",
    "seq, at, worker FROM outbox_tries",
    "seq, kind, queue, first_at, last_at, is_current FROM outbox_ages",
    "queue, override_max_in_flight, override_rate_count, override_rate_seconds, override_by, override_at, configured_max_in_flight, \
     configured_rate_count, configured_rate_seconds, configured_rate_burst FROM outbox_queues",
    "id_offset FROM outbox_identity",
    "name, token, seen FROM outbox_sources",
    "source, seq, inserted_us, event_id, is_delivery FROM outbox_source_rows",
    "after_seq, awaits_endpoints FROM outbox_source_fan_out",
];

/// How many of the first entries of `PRESERVED` apply to each release.
const PRESERVED_COUNTS: [usize; RELEASES.len()] = [3, 7, 18, 24, 29, 30, 31, 35];

/// Upgrades a copy of a release's database that was last written `age` ago, and checks that no stored row is
/// lost or changed.
pub(super) async fn upgraded(
    release: &str,
    engine: Engine,
    directory: &TempDir,
    age: Duration,
) -> Result<Fixture> {
    upgraded_with(release, engine, directory, age, "").await
}

/// Works like [`upgraded`], and adds `tables` to the configuration.
pub(super) async fn upgraded_with(
    release: &str,
    engine: Engine,
    directory: &TempDir,
    age: Duration,
    tables: &str,
) -> Result<Fixture> {
    let url = restore_with_age(release, engine, directory, age).await?;
    upgrade(release, engine, directory, url, tables).await
}

/// Works like [`upgraded_with`] on the existing copy at `url`.
pub(super) async fn upgrade(
    release: &str,
    engine: Engine,
    directory: &TempDir,
    url: String,
    tables: &str,
) -> Result<Fixture> {
    let mut database = Database::connect(engine, &url).await?;
    let preserved = &PRESERVED[..PRESERVED_COUNTS[position(release)]];
    // SQLite has a single payload column, and the value's type distinguishes text from bytes.
    let binary = if engine == Engine::Sqlite { "typeof(payload)" } else { "payload_bytes" };
    let preserved: Vec<String> = preserved.iter().map(|rows| rows.replace("payload_bytes", binary)).collect();
    for (n, rows) in preserved.iter().enumerate() {
        database.execute(&format!("CREATE TABLE before_{n} AS SELECT {rows}")).await?;
    }
    let queues = match release {
        "b04bd5a" | "43ef3df" => QUEUES_BEFORE_JOBS,
        "722e7b8" => QUEUES_WITH_JOBS,
        _ => QUEUES_WITH_UNIQUE_JOBS,
    };
    let queues = queues.replace(r#"sink = "s""#, r#"sink = "s", lease = "3h", publish_timeout = "1h""#);
    let sink =
        format!("[sinks.s]\ntype = \"file\"\npath = \"{}\"\n", directory.path().join(SINK_FILE).display());
    let mut fixture = Fixture::with_url(engine, url, [&queues, &sink, tables].concat()).await?;
    for (n, rows) in preserved.iter().enumerate() {
        let lost = format!("SELECT count(*) FROM (SELECT * FROM before_{n} EXCEPT SELECT {rows}) AS lost");
        ensure!(fixture.number(&lost).await? == 0, "{release}, {engine:?}: the upgrade changed {rows}");
    }
    Ok(fixture)
}

/// Returns the id of the first event whose type is `name`. In the saved databases, the type names the event's state.
pub(super) async fn id_of(fixture: &mut Fixture, name: &str) -> Result<String> {
    id_where(fixture, &format!("event_type = '{name}'")).await
}

/// Returns the id of the first event that meets an SQL condition.
pub(super) async fn id_where(fixture: &mut Fixture, condition: &str) -> Result<String> {
    let query = format!("SELECT CAST(id AS TEXT) FROM outbox_tasks WHERE {condition} ORDER BY seq LIMIT 1");
    fixture.texts(&query).await?.pop().with_context(|| format!("no event has {condition}"))
}

/// Returns the token that the release gave to the worker of the running job whose type is `name`.
pub(super) async fn token_of(fixture: &mut Fixture, name: &str) -> Result<String> {
    let query = format!(
        "SELECT job_id || '.' || token FROM outbox_claims JOIN outbox_tasks ON id = job_id
         WHERE event_type = '{name}'"
    );
    Ok(fixture.texts(&query).await?.concat())
}
