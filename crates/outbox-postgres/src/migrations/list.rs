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
    Sql { sql: &'static str, locks: &'static [&'static str] },
    /// Installs the current definition of every function. It runs after all pending SQL migrations.
    Functions,
    /// Builds an index on `outbox_tasks` without blocking writes. The build runs after all other pending
    /// migrations have committed, so no migration may depend on the index. An interrupted build is repeated
    /// by the next run.
    #[cfg_attr(not(test), expect(dead_code, reason = "no migration has added an index yet"))]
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
pub(super) const TABLES: &[&str] = &[
    "outbox_queues",
    "outbox_claims",
    "outbox_tasks",
    "outbox_blocked_keys",
    "outbox_changed_keys",
    "outbox_acked",
    "outbox_tries",
    "outbox_snoozes",
    "outbox_action_events",
    "outbox_actions",
    "outbox_action_selection",
    "outbox_relays",
    "outbox_limits",
    "outbox_schedules",
    "outbox_schedule_definitions",
    "outbox_schedule_runs",
];

/// Defines a [`Change::Sql`] migration from its file. It locks all [`TABLES`] unless `locks` lists fewer.
macro_rules! migration {
    ($version:literal, $name:literal, breaking: $breaking:literal) => {
        migration!($version, $name, breaking: $breaking, locks: TABLES)
    };
    ($version:literal, $name:literal, breaking: $breaking:literal, locks: $locks:expr) => {
        Migration {
            version: $version,
            name: $name,
            breaking: $breaking,
            change: Change::Sql {
                sql: include_str!(concat!("../../migrations/", $name, ".sql")),
                locks: $locks,
            },
        }
    };
}

/// All migrations, in order. They cannot be reverted. The first is marked as breaking because everything else
/// depends on it. To change a function, edit its file and append a [`Change::Functions`] step.
pub(super) const MIGRATIONS: &[Migration] = &[
    migration!(1, "0001_outbox", breaking: true),
    migration!(2, "0002_claim", breaking: false),
    migration!(3, "0003_claim_unordered", breaking: false),
    migration!(4, "0004_settle", breaking: false),
    migration!(5, "0005_sweep", breaking: false),
    migration!(6, "0006_operate", breaking: false),
    migration!(7, "0007_enqueue", breaking: false),
    migration!(8, "0008_wake_up", breaking: false),
    migration!(9, "0009_guard", breaking: false),
    Migration { version: 10, name: "0010_functions", breaking: false, change: Change::Functions },
    Migration { version: 11, name: "0011_functions", breaking: false, change: Change::Functions },
    Migration { version: 12, name: "0012_functions", breaking: false, change: Change::Functions },
    migration!(13, "0013_operate", breaking: false),
    Migration { version: 14, name: "0014_functions", breaking: false, change: Change::Functions },
    migration!(15, "0015_triggers", breaking: false),
    Migration { version: 16, name: "0016_functions", breaking: false, change: Change::Functions },
    migration!(17, "0017_bookkeeping", breaking: false, locks: &["outbox_tries", "outbox_actions"]),
    migration!(18, "0018_manual_changes", breaking: false),
    Migration { version: 19, name: "0019_functions", breaking: false, change: Change::Functions },
    Migration { version: 20, name: "0020_functions", breaking: false, change: Change::Functions },
    migration!(21, "0021_jobs", breaking: false, locks: &["outbox_queues", "outbox_claims"]),
    Migration { version: 22, name: "0022_functions", breaking: false, change: Change::Functions },
    Migration { version: 23, name: "0023_functions", breaking: false, change: Change::Functions },
    migration!(24, "0024_durable_actions", breaking: false),
    Migration { version: 25, name: "0025_functions", breaking: false, change: Change::Functions },
    Migration { version: 26, name: "0026_functions", breaking: false, change: Change::Functions },
    migration!(27, "0027_limits_and_schedules", breaking: false, locks: &["outbox_queues"]),
    Migration { version: 28, name: "0028_functions", breaking: false, change: Change::Functions },
    migration!(29, "0029_running_keys", breaking: false, locks: &["outbox_queues", "outbox_claims", "outbox_blocked_keys"]),
    migration!(30, "0030_reused_ids", breaking: false, locks: &["outbox_action_events", "outbox_action_selection"]),
    Migration { version: 31, name: "0031_functions", breaking: false, change: Change::Functions },
    Migration { version: 32, name: "0032_functions", breaking: false, change: Change::Functions },
    migration!(33, "0033_rate_burst", breaking: false, locks: &["outbox_limits"]),
    migration!(34, "0034_schedule_state", breaking: false),
    Migration { version: 35, name: "0035_functions", breaking: false, change: Change::Functions },
    migration!(36, "0036_snoozes", breaking: false, locks: &["outbox_tries"]),
    Migration { version: 37, name: "0037_functions", breaking: false, change: Change::Functions },
    migration!(38, "0038_routing", breaking: false, locks: &[]),
    migration!(39, "0039_deferred_blocks", breaking: false, locks: &["outbox_queues"]),
    Migration { version: 40, name: "0040_functions", breaking: false, change: Change::Functions },
    migration!(41, "0041_bounded_claims", breaking: false, locks: &["outbox_queues", "outbox_claims", "outbox_blocked_keys"]),
    Migration { version: 42, name: "0042_functions", breaking: false, change: Change::Functions },
    migration!(43, "0043_no_deferred_blocks", breaking: false, locks: &["outbox_queues", "outbox_claims", "outbox_blocked_keys"]),
    Migration { version: 44, name: "0044_functions", breaking: false, change: Change::Functions },
];

/// The triggers on `outbox_tasks`. They must fire regardless of `session_replication_role`.
pub(crate) const TRIGGERS: &[&str] =
    &["outbox_moved", "outbox_on_insert", "outbox_put_back", "outbox_xid_first"];

macro_rules! functions {
    ($($name:literal),* $(,)?) => {
        &[$(include_str!(concat!("../../migrations/functions/", $name, ".sql"))),*]
    };
}

/// The current function definitions.
///
/// Older relays call the functions whose names end in a version. The arguments, result columns and behaviour
/// of those functions must stay compatible. For an incompatible change, add a new version and keep the old
/// one.
pub(super) const FUNCTIONS: &[&str] = functions![
    "ack",
    "ack_jobs_v1",
    "add_action_events_v1",
    "admit_v1",
    "advance_counters_v1",
    "affects_block_v1",
    "change_ordering_v1",
    "claim_apply_changes_v1",
    "claim_fast_path_v2",
    "claim_followers_v2",
    "claim_general_path_v1",
    "claim_lock_queue_v1",
    "claim_park_busy_v1",
    "claim_park_jobs_v1",
    "claim_park_v1",
    "claim_per_key_plan_v1",
    "claim_per_key_v1",
    "claim_plan_v1",
    "claim_scan_v1",
    "claim_unlocked_jobs_v1",
    "claim_unlocked_v1",
    "claim_unordered_scan_v1",
    "claim_unordered_v2",
    "claim_v3",
    "claim_walk_v1",
    "claim_watch_list_v2",
    "claimed_rows_v1",
    "complete_jobs_v2",
    "confirm_schedules_v1",
    "cursor_epoch_v1",
    "enqueue",
    "enqueue_job",
    "enqueue_unique_job",
    "escape_text_v1",
    "expired_rows_v1",
    "expired_rows_v2",
    "failed_v1",
    "find_events_v1",
    "find_events_v2",
    "find_retries_v1",
    "fire_schedule_v1",
    "free_keys_v1",
    "has_changed_keys_v1",
    "has_running_jobs_v1",
    "heartbeat_job_v1",
    "hold_key_v1",
    "lease_jobs_v2",
    "lock_job_v1",
    "lock_events_v1",
    "lock_running_events_v1",
    "idle_queues_v1",
    "look_back_v1",
    "mark_claimed_v1",
    "merge_jobs_v1",
    "next_due_us_v1",
    "on_delete",
    "on_insert",
    "on_last_tick",
    "on_update",
    "payload_size_v1",
    "purge_v1",
    "purge_v2",
    "read_claim_v1",
    "read_jobs_v1",
    "rebuild_blocks_v1",
    "recorded_id_v1",
    "recover_orphans_v1",
    "recover_orphans_v2",
    "release_claims_v1",
    "release_failed_heads_v1",
    "require_flush_v1",
    "require_own_table",
    "require_privilege",
    "retry_early_v1",
    "save_schedule_v1",
    "set_action_state_v1",
    "set_limits_v1",
    "set_limits_v2",
    "settle_job_v1",
    "settle_job_v2",
    "settle_part_v1",
    "settle_v1",
    "settle_v2",
    "spend_tokens_v1",
    "split_v1",
    "start_jobs_v1",
    "strange_queues_v1",
    "sweep_v1",
    "take_action_events_v1",
    "take_jobs_inspect_v1",
    "take_jobs_keyed_v1",
    "take_jobs_lock_queue_v1",
    "take_jobs_skip_locked_v1",
    "take_jobs_v1",
    "transition_v1",
    "unescape_text_v1",
    "unescape_texts_v1",
    "xid_first",
    // `language sql` functions come last, because the functions they call must exist when they are created.
    "action_events_v1",
    "actions_v1",
    "actions_v2",
    "begin_action_v1",
    "change_events_v1",
    "claim_candidates_v1",
    "claim_find_block_v1",
    "claim_followers_v1",
    "claim_unordered_v1",
    "claim_v2",
    "claim_v1",
    "discard_failed_v1",
    "first_parked_v1",
    "lease_jobs_v1",
    "limits_v1",
    "lock_failed_v1",
    "note_action_v1",
    "note_replayed_events_v1",
    "note_snooze_v1",
    "note_tries_v1",
    "open_action_v1",
    "register_schedule_v1",
    "relays_v1",
    "replayed_events_v1",
    "retry_failed_v1",
    "schedule_definition_v1",
    "schedule_runs_v1",
    "schedules_v1",
    "schedules_v2",
    "selected_events_v1",
    "selecting_actions_v1",
    "take_acked_v1",
    "take_changed_keys_v1",
    "tell_v1",
    "tidy_v1",
    "snoozes_v1",
    "tries_v1",
    "undo_action_v1",
    "with_header_v1",
];

pub(super) fn newest() -> i64 {
    MIGRATIONS.last().map_or(0, |migration| migration.version)
}
