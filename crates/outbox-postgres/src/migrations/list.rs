//! The list of migrations and functions.

pub(super) struct Migration {
    pub(super) version: i64,
    pub(super) name: &'static str,
    /// Whether relays that predate this migration must refuse to use the migrated database.
    pub(super) breaking: bool,
    pub(super) change: Change,
}

/// What a migration does.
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

pub(super) struct Index {
    pub(super) name: &'static str,
    /// One statement: `create index concurrently <name> on {schema}.outbox_tasks …;`
    pub(super) sql: &'static str,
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
            name: $name,
            breaking: $breaking,
            change: Change::Sql {
                sql: include_str!(concat!("../../migrations/", $name, ".sql")),
                marker: $marker,
                locks: $locks,
            },
        }
    };
}

/// All migrations, in order. They cannot be reverted. The first is marked as breaking because everything else
/// depends on it. To change a function, edit its file and append a [`Change::Functions`] step.
pub(super) const MIGRATIONS: &[Migration] = &[
    migration!(1, "0001_outbox", breaking: true, marker: "outbox_past_is_ready"),
    migration!(2, "0002_claim", breaking: false, marker: "outbox_claim_v1"),
    migration!(3, "0003_claim_unordered", breaking: false, marker: "outbox_claim_unordered_v1"),
    migration!(4, "0004_settle", breaking: false, marker: "outbox_settle_v1"),
    migration!(5, "0005_sweep", breaking: false, marker: "outbox_purge_v1"),
    migration!(6, "0006_operate", breaking: false, marker: "outbox_strange_queues_v1"),
    migration!(7, "0007_enqueue", breaking: false, marker: "outbox_enqueue"),
    migration!(8, "0008_wake_up", breaking: false, marker: "outbox_wake_up"),
    migration!(9, "0009_guard", breaking: false, marker: "outbox_guard"),
    Migration { version: 10, name: "0010_functions", breaking: false, change: Change::Functions },
    Migration { version: 11, name: "0011_functions", breaking: false, change: Change::Functions },
    Migration { version: 12, name: "0012_functions", breaking: false, change: Change::Functions },
    migration!(13, "0013_operate", breaking: false, marker: "table outbox_relays"),
    Migration { version: 14, name: "0014_functions", breaking: false, change: Change::Functions },
    migration!(15, "0015_triggers", breaking: false, marker: "trigger outbox_on_insert"),
    Migration { version: 16, name: "0016_functions", breaking: false, change: Change::Functions },
    migration!(17, "0017_bookkeeping", breaking: false, marker: "column outbox_actions.session_role",
        locks: &["outbox_tries", "outbox_actions"]),
    migration!(18, "0018_manual_changes", breaking: false, marker: "table outbox_changed_keys"),
    Migration { version: 19, name: "0019_functions", breaking: false, change: Change::Functions },
    Migration { version: 20, name: "0020_functions", breaking: false, change: Change::Functions },
    migration!(21, "0021_jobs", breaking: false, marker: "table outbox_acked",
        locks: &["outbox_queues", "outbox_claims"]),
    Migration { version: 22, name: "0022_functions", breaking: false, change: Change::Functions },
    Migration { version: 23, name: "0023_functions", breaking: false, change: Change::Functions },
    migration!(24, "0024_durable_actions", breaking: false, marker: "table outbox_action_selection"),
    Migration { version: 25, name: "0025_functions", breaking: false, change: Change::Functions },
    Migration { version: 26, name: "0026_functions", breaking: false, change: Change::Functions },
    migration!(27, "0027_limits_and_schedules", breaking: false, marker: "table outbox_schedules",
        locks: &["outbox_queues"]),
    Migration { version: 28, name: "0028_functions", breaking: false, change: Change::Functions },
    migration!(29, "0029_running_keys", breaking: false, marker: "index outbox_claims_key",
        locks: &["outbox_queues", "outbox_claims", "outbox_blocked_keys"]),
    migration!(30, "0030_reused_ids", breaking: false, marker: "column outbox_action_selection.max_seq",
        locks: &["outbox_action_events", "outbox_action_selection"]),
    Migration { version: 31, name: "0031_functions", breaking: false, change: Change::Functions },
    Migration { version: 32, name: "0032_functions", breaking: false, change: Change::Functions },
    migration!(33, "0033_rate_burst", breaking: false, marker: "column outbox_limits.rate_burst",
        locks: &["outbox_limits"]),
    migration!(34, "0034_schedule_state", breaking: false, marker: "table outbox_schedule_runs"),
    Migration { version: 35, name: "0035_functions", breaking: false, change: Change::Functions },
    migration!(36, "0036_snoozes", breaking: false, marker: "table outbox_snoozes", locks: &["outbox_tries"]),
    Migration { version: 37, name: "0037_functions", breaking: false, change: Change::Functions },
    migration!(38, "0038_routing", breaking: false, marker: "outbox_create_endpoints", locks: &[]),
    migration!(39, "0039_deferred_blocks", breaking: false, marker: "column outbox_queues.deferred_blocks",
        locks: &["outbox_queues"]),
    Migration { version: 40, name: "0040_functions", breaking: false, change: Change::Functions },
    migration!(41, "0041_bounded_claims", breaking: false, marker: "column outbox_claims.slot_key_id",
        locks: &["outbox_queues", "outbox_claims", "outbox_blocked_keys"]),
    Migration { version: 42, name: "0042_functions", breaking: false, change: Change::Functions },
    migration!(43, "0043_no_deferred_blocks", breaking: false, marker: "outbox_take_jobs_v1",
        locks: &["outbox_queues", "outbox_claims", "outbox_blocked_keys"]),
    Migration { version: 44, name: "0044_functions", breaking: false, change: Change::Functions },
    Migration { version: 45, name: "0045_functions", breaking: false, change: Change::Functions },
    Migration { version: 46, name: "0046_functions", breaking: false, change: Change::Functions },
    migration!(47, "0047_endpoint_lines", breaking: false, marker: "outbox_wake_lines_v1",
        locks: &["outbox_tasks", "outbox_deliveries", "outbox_endpoints"]),
    Migration { version: 48, name: "0048_functions", breaking: false, change: Change::Functions },
    migration!(49, "0049_attempt_workers", breaking: false, marker: "column outbox_tries.worker",
        locks: &["outbox_tries"]),
    Migration { version: 50, name: "0050_functions", breaking: false, change: Change::Functions },
    migration!(51, "0051_time_ordered_ids", breaking: false, marker: "default outbox_tasks.id",
        locks: &["outbox_tasks"]),
    Migration { version: 52, name: "0052_functions", breaking: false, change: Change::Functions },
    migration!(53, "0053_restricted_view", breaking: false, marker: "outbox_restrict_in_flight",
        locks: &["outbox_claims"]),
    Migration { version: 54, name: "0054_functions", breaking: false, change: Change::Functions },
    Migration { version: 55, name: "0055_functions", breaking: false, change: Change::Functions },
    migration!(56, "0056_ages", breaking: false, marker: "table outbox_ages"),
    Migration { version: 57, name: "0057_functions", breaking: false, change: Change::Functions },
    Migration { version: 58, name: "0058_functions", breaking: false, change: Change::Functions },
    migration!(59, "0059_sources", breaking: false, marker: "table outbox_sources", locks: &[]),
    Migration { version: 60, name: "0060_functions", breaking: false, change: Change::Functions },
    migration!(61, "0061_limit_overrides", breaking: false, marker: "column outbox_queues.override_at",
        locks: &["outbox_queues"]),
    Migration { version: 62, name: "0062_functions", breaking: false, change: Change::Functions },
    Migration { version: 63, name: "0063_functions", breaking: false, change: Change::Functions },
    migration!(64, "0064_source_rows", breaking: false, marker: "table outbox_source_rows", locks: &[]),
    Migration { version: 65, name: "0065_functions", breaking: false, change: Change::Functions },
    Migration { version: 66, name: "0066_functions", breaking: false, change: Change::Functions },
    Migration { version: 67, name: "0067_functions", breaking: false, change: Change::Functions },
    migration!(68, "0068_identity", breaking: false, marker: "table outbox_identity", locks: &[]),
    migration!(69, "0069_commit_order", breaking: false, marker: "trigger outbox_at_commit",
        locks: &["outbox_tasks"]),
    Migration {
        version: 70,
        name: "0070_urgent_jobs",
        breaking: false,
        change: Change::ConcurrentIndex(Index {
            name: "outbox_urgent_jobs",
            sql: "create index concurrently outbox_urgent_jobs on {schema}.outbox_tasks (queue, (-priority), seq) \
                  where settled_at is null and available_at is null and priority > 0 and aggregate_type = 'outbox-job';",
        }),
    },
    Migration { version: 71, name: "0071_functions", breaking: false, change: Change::Functions },
    migration!(72, "0072_forms", breaking: false, marker: "table outbox_forms", locks: &[]),
    Migration {
        version: 73,
        name: "0073_failed_at",
        breaking: false,
        // Only a query that repeats this condition can use the index, so claims keep finding a key's dead letters by its key.
        change: Change::ConcurrentIndex(Index {
            name: "outbox_failed_at",
            sql: "create index concurrently outbox_failed_at on {schema}.outbox_tasks (queue, failed_at, seq) \
                  where failed_at > '-infinity';",
        }),
    },
    Migration { version: 74, name: "0074_functions", breaking: false, change: Change::Functions },
];

/// The triggers on `outbox_tasks`. They must fire regardless of `session_replication_role`.
pub(crate) const TRIGGERS: &[&str] =
    &["outbox_moved", "outbox_on_insert", "outbox_put_back", "outbox_xid_first"];

/// The current definitions of the functions. The build script collects them from `migrations/functions`.
pub(super) const FUNCTIONS: &str = include_str!(concat!(env!("OUT_DIR"), "/functions.sql"));

pub(super) fn function_names() -> impl Iterator<Item = &'static str> {
    FUNCTIONS.split("create or replace function ").skip(1).filter_map(|text| text.split(['.', '(']).nth(1))
}

pub(super) fn newest() -> i64 {
    MIGRATIONS.last().map_or(0, |migration| migration.version)
}
