//! Embeds the statements in `sql/` and fills in the schema name.

use std::sync::Arc;

use outbox_store::StoreError;
use sqlx::{AssertSqlSafe, SqlSafeStr, SqlStr};

/// The dollar-quote tag in the SQL files. A schema name that contained it would end the quoted text early.
const DOLLAR_QUOTE: &str = "$outbox$";

/// A validated schema name and its quoted form.
#[derive(Clone, Debug)]
pub(crate) struct Schema {
    name: String,
    quoted: String,
}

impl Schema {
    /// Validates and quotes a schema name. Accepts any valid PostgreSQL name that does not contain
    /// [`DOLLAR_QUOTE`].
    pub(crate) fn new(name: &str) -> Result<Self, StoreError> {
        if name.is_empty() || name.len() > 63 || name.contains('\0') || name.contains(DOLLAR_QUOTE) {
            return Err(StoreError::Unfit(format!(
                "schema name {name:?} is invalid; use a name of 1 to 63 bytes, for example \"outbox\""
            )));
        }
        Ok(Self { name: name.to_owned(), quoted: format!("\"{}\"", name.replace('"', "\"\"")) })
    }

    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    /// Replaces the schema placeholders in `sql`.
    pub(crate) fn render(&self, sql: &str) -> String {
        let literal = format!("'{}'", self.name.replace('\'', "''"));
        sql.replace("{schema}", &self.quoted).replace("{schema_literal}", &literal)
    }

    fn statement(&self, sql: &str) -> SqlStr {
        let sql = sql.replace("{job_blocks_key}", include_str!("sql/job_blocks_key.sql"));
        let sql = sql.replace("{event_columns}", include_str!("sql/event_columns.sql"));
        // Safe: only the quoted schema name was inserted.
        AssertSqlSafe(Arc::<str>::from(self.render(&sql))).into_sql_str()
    }

    /// Returns the statement that claims events with the given call of a claim function.
    fn claim_statement(&self, call: &str) -> SqlStr {
        self.statement(&include_str!("sql/claim_events.sql").replace("{claim_call}", call))
    }
}

// All of these queries run as named prepared statements. An unnamed statement would be destroyed when sqlx
// runs its own query to look up the `tid` and `xid8` types.
macro_rules! statements {
    ($($name:ident),* $(,)?) => {
        /// Every statement, with the schema's name filled in once.
        #[derive(Debug)]
        pub(crate) struct Statements {
            pub(crate) claim: SqlStr,
            pub(crate) claim_unordered: SqlStr,
            $(pub(crate) $name: SqlStr),*
        }

        impl Statements {
            pub(crate) fn new(schema: &Schema) -> Self {
                Self {
                    claim: schema.claim_statement(include_str!("sql/claim.sql")),
                    claim_unordered: schema.claim_statement(include_str!("sql/claim_unordered.sql")),
                    $($name: schema.statement(include_str!(concat!("sql/", stringify!($name), ".sql")))),*
                }
            }
        }
    };
}

statements!(
    action_add_events,
    action_apply_next,
    action_begin,
    action_events,
    action_open,
    action_remaining,
    action_set_state,
    action_undone,
    actions,
    adoption_blockers,
    adoption_tables,
    adoptions,
    adoptions_exist,
    alarms,
    blocked_keys,
    change_events,
    claim_jobs,
    claim_read,
    claim_read_jobs,
    claim_release,
    copies_insert,
    endpoint_counts,
    endpoint_health,
    endpoint_subscriptions,
    endpoints,
    endpoints_access,
    endpoints_record,
    event_actions,
    event_attempts,
    event_deliveries,
    event_history,
    event_snoozes,
    events_by_id,
    failed,
    failed_ids,
    find_events,
    find_ids,
    find_in_phase,
    has_citus,
    held_queues,
    hidden_tables,
    idle_queues,
    is_citus_coordinator,
    is_read_only,
    job_policy_replace,
    job_queues,
    job_limited_keys,
    job_runs,
    job_stats,
    jobs_ack,
    jobs_heartbeat,
    jobs_read,
    jobs_settle,
    jobs_take_acked,
    limits,
    limits_return_tokens,
    limits_set,
    look_back,
    missing_privileges,
    open_claims,
    outstanding,
    payloads,
    phase_counts,
    postponed,
    purge,
    purge_batch,
    queue_forget,
    recover_orphans,
    register_queues,
    relay_heartbeat,
    relays,
    relocate,
    row_locks,
    schedule_definition,
    schedule_register,
    schedule_retry_early,
    schedule_runs,
    schedule_save,
    schedule_waiting_retry,
    schedules,
    schedules_confirm,
    schema_problems,
    seq_advance_counters,
    seq_counter,
    seq_highest,
    seq_lock,
    seq_missing_privileges,
    seq_set,
    sessions,
    set_paused,
    settle,
    settle_part,
    snooze_errors,
    split,
    stats,
    sweep,
    take_jobs,
    tidy,
    wake_up_lock,
    wake_up_unlock,
);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_quoted() {
        let schema = Schema::new("we\"ird 'x'").unwrap();
        assert_eq!(schema.render("{schema}.t {schema_literal}"), "\"we\"\"ird 'x'\".t 'we\"ird ''x'''");
    }

    #[test]
    fn unusable_names_are_refused() {
        for name in ["", "a\0b", "x$outbox$y", &"x".repeat(64)] {
            assert!(matches!(Schema::new(name), Err(StoreError::Unfit(_))), "{name:?}");
        }
    }
}
