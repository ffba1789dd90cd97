//! The list of migrations and functions.

use std::borrow::Cow;
use std::sync::LazyLock;

#[derive(Clone)]
pub(super) struct Migration {
    pub(super) version: i64,
    pub(super) name: Cow<'static, str>,
    /// Whether relays that predate this migration must refuse to use the migrated database.
    pub(super) breaking: bool,
    pub(super) change: Change,
}

/// What a migration does.
#[derive(Clone)]
pub(super) enum Change {
    /// Runs a SQL script, which must never change once released. The script must not call the functions that
    /// [`Change::Functions`] installs, because they may be installed later.
    ///
    /// The tables in `locks` are locked exclusively first. Producers wait while these locks are held, so the
    /// SQL must not scan or rewrite `outbox_tasks`.
    ///
    /// `marker` is an object that the script creates, whose existence shows that the script has run. It is
    /// a function's name, `table NAME`, `index NAME`, `trigger NAME` or `column TABLE.NAME`. The marker
    /// `default TABLE.NAME` is a column default that reads the clock.
    Sql { sql: &'static str, marker: &'static str, locks: &'static [&'static str] },
    /// Installs the current definition of every function. It runs after all pending SQL migrations.
    Functions,
    /// Builds an index on `outbox_tasks` without blocking writes. The build runs after all other pending
    /// migrations have committed, so no migration may depend on the index, and the functions must work
    /// without it. An interrupted build is repeated by the next run.
    ConcurrentIndex(Index),
}

#[derive(Clone)]
pub(super) struct Index {
    pub(super) name: &'static str,
    /// One statement: `create index concurrently <name> on {schema}.outbox_tasks …;`
    pub(super) sql: &'static str,
}

impl Migration {
    pub(super) fn functions(version: i64) -> Self {
        let name = format!("{version:04}_functions").into();
        Self { version, name, breaking: false, change: Change::Functions }
    }
}

impl Change {
    /// Returns the tables to lock when this change runs in a transaction.
    pub(super) fn locks(&self) -> &'static [&'static str] {
        match self {
            Self::Sql { locks, .. } => locks,
            Self::Functions => &[],
            Self::ConcurrentIndex(_) => &["outbox_tasks"],
        }
    }
}

/// The tables that relays use, in locking order. Claiming starts with `outbox_queues`, and settling starts
/// with `outbox_claims`. A migration locks those two tables first, so that the relays' running statements
/// finish before any producer has to wait.
pub(crate) const TABLES: &[&str] = &[
    "outbox_queues",
    "outbox_claims",
    "outbox_tasks",
    "outbox_blocked_keys",
    "outbox_changed_keys",
    "outbox_acked",
    "outbox_tries",
    "outbox_snoozes",
    "outbox_ages",
    "outbox_action_events",
    "outbox_actions",
    "outbox_action_selection",
    "outbox_relays",
    "outbox_limits",
    "outbox_schedules",
    "outbox_schedule_definitions",
    "outbox_schedule_runs",
    "outbox_sources",
    "outbox_source_rows",
    "outbox_source_fan_out",
    "outbox_identity",
    "outbox_forms",
];

/// The relations for customers' webhooks, which are locked after [`TABLES`]. Locking the view also locks `outbox_tasks`.
pub(crate) const WEBHOOK_RELATIONS: &[&str] = &["outbox_deliveries", "outbox_endpoints"];

/// Defines a [`Change::Sql`] migration from its file. It locks all [`TABLES`] unless `locks` lists fewer.
macro_rules! migration {
    ($version:literal, $name:literal, breaking: $breaking:literal, marker: $marker:literal) => {
        migration!($version, $name, breaking: $breaking, marker: $marker, locks: TABLES)
    };
    ($version:literal, $name:literal, breaking: $breaking:literal, marker: $marker:literal, locks: $locks:expr) => {
        Migration {
            version: $version,
            name: Cow::Borrowed($name),
            breaking: $breaking,
            change: Change::Sql {
                sql: include_str!(concat!("../../migrations/", $name, ".sql")),
                marker: $marker,
                locks: $locks,
            },
        }
    };
}

/// The version of the newest migration. To change a function, edit its file and raise this number.
pub(super) const NEWEST: i64 = 78;

/// All migrations, in order. They cannot be reverted. Each version that [`LISTED`] lacks installs the functions.
/// Every version gets a row in `outbox_migrations`, because binaries and clients apply a version that has none.
pub(super) static MIGRATIONS: LazyLock<Vec<Migration>> = LazyLock::new(|| {
    let listed = |version| LISTED.iter().find(|migration| migration.version == version).cloned();
    (1..=NEWEST).map(|version| listed(version).unwrap_or_else(|| Migration::functions(version))).collect()
});

/// The migrations that run a file or build an index. The first is marked as breaking because everything else
/// depends on it.
pub(super) const LISTED: &[Migration] = &[
    migration!(1, "0001_outbox", breaking: true, marker: "outbox_xid_first"),
    migration!(13, "0013_operate", breaking: false, marker: "table outbox_relays"),
    migration!(15, "0015_triggers", breaking: false, marker: "trigger outbox_on_insert"),
    migration!(17, "0017_bookkeeping", breaking: false, marker: "column outbox_actions.session_role",
        locks: &["outbox_tries", "outbox_actions"]),
    migration!(18, "0018_manual_changes", breaking: false, marker: "table outbox_changed_keys"),
    migration!(21, "0021_jobs", breaking: false, marker: "table outbox_acked",
        locks: &["outbox_queues", "outbox_claims"]),
    migration!(24, "0024_durable_actions", breaking: false, marker: "table outbox_action_selection"),
    migration!(27, "0027_limits_and_schedules", breaking: false, marker: "table outbox_schedules",
        locks: &["outbox_queues"]),
    migration!(29, "0029_running_keys", breaking: false, marker: "index outbox_claims_key",
        locks: &["outbox_queues", "outbox_claims", "outbox_blocked_keys"]),
    migration!(30, "0030_reused_ids", breaking: false, marker: "column outbox_action_selection.max_seq",
        locks: &["outbox_action_events", "outbox_action_selection"]),
    migration!(33, "0033_rate_burst", breaking: false, marker: "column outbox_limits.rate_burst",
        locks: &["outbox_limits"]),
    migration!(34, "0034_schedule_state", breaking: false, marker: "table outbox_schedule_runs"),
    migration!(36, "0036_snoozes", breaking: false, marker: "table outbox_snoozes", locks: &["outbox_tries"]),
    migration!(38, "0038_routing", breaking: false, marker: "outbox_create_endpoints", locks: &[]),
    migration!(39, "0039_deferred_blocks", breaking: false, marker: "column outbox_queues.deferred_blocks",
        locks: &["outbox_queues"]),
    migration!(41, "0041_bounded_claims", breaking: false, marker: "column outbox_claims.slot_key_id",
        locks: &["outbox_queues", "outbox_claims", "outbox_blocked_keys"]),
    migration!(43, "0043_no_deferred_blocks", breaking: false, marker: "outbox_take_jobs_v1",
        locks: &["outbox_queues", "outbox_claims", "outbox_blocked_keys"]),
    migration!(47, "0047_endpoint_lines", breaking: false, marker: "outbox_wake_lines_v1",
        locks: &["outbox_tasks", "outbox_deliveries", "outbox_endpoints"]),
    migration!(49, "0049_attempt_workers", breaking: false, marker: "column outbox_tries.worker",
        locks: &["outbox_tries"]),
    migration!(51, "0051_time_ordered_ids", breaking: false, marker: "default outbox_tasks.id",
        locks: &["outbox_tasks"]),
    migration!(53, "0053_restricted_view", breaking: false, marker: "outbox_restrict_in_flight",
        locks: &["outbox_claims"]),
    migration!(56, "0056_ages", breaking: false, marker: "table outbox_ages"),
    migration!(59, "0059_sources", breaking: false, marker: "table outbox_sources", locks: &[]),
    migration!(61, "0061_limit_overrides", breaking: false, marker: "column outbox_queues.override_at",
        locks: &["outbox_queues"]),
    migration!(64, "0064_source_rows", breaking: false, marker: "table outbox_source_rows", locks: &[]),
    migration!(68, "0068_identity", breaking: false, marker: "table outbox_identity", locks: &[]),
    migration!(69, "0069_commit_order", breaking: false, marker: "trigger outbox_at_commit",
        locks: &["outbox_tasks"]),
    Migration {
        version: 70,
        name: Cow::Borrowed("0070_urgent_jobs"),
        breaking: false,
        change: Change::ConcurrentIndex(Index {
            name: "outbox_urgent_jobs",
            sql: "create index concurrently outbox_urgent_jobs on {schema}.outbox_tasks (queue, (-priority), seq) \
                  where settled_at is null and available_at is null and priority > 0 and aggregate_type = 'outbox-job';",
        }),
    },
    migration!(72, "0072_forms", breaking: false, marker: "table outbox_forms", locks: &[]),
    Migration {
        version: 73,
        name: Cow::Borrowed("0073_failed_at"),
        breaking: false,
        // Only a query that repeats this condition can use the index, so claims keep finding a key's dead letters by its key.
        change: Change::ConcurrentIndex(Index {
            name: "outbox_failed_at",
            sql: "create index concurrently outbox_failed_at on {schema}.outbox_tasks (queue, failed_at, seq) \
                  where failed_at > '-infinity';",
        }),
    },
    // This creates nothing, so its marker is one that every schema has.
    migration!(75, "0075_unused_functions", breaking: false, marker: "outbox_xid_first", locks: &[]),
];

/// The triggers on `outbox_tasks`. They must fire regardless of `session_replication_role`.
pub(crate) const TRIGGERS: &[&str] =
    &["outbox_moved", "outbox_on_insert", "outbox_put_back", "outbox_xid_first"];

/// The current definitions of the functions. The build script collects them from `migrations/functions`.
pub(super) const FUNCTIONS: &str = include_str!(concat!(env!("OUT_DIR"), "/functions.sql"));

pub(super) fn function_names() -> impl Iterator<Item = &'static str> {
    FUNCTIONS.split("create or replace function ").skip(1).filter_map(|text| text.split(['.', '(']).nth(1))
}
