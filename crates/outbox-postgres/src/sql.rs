//! Embeds the statements in `sql/` and fills in the schema name.

use std::sync::Arc;

use outbox_store::StoreError;
use sqlx::{AssertSqlSafe, SqlSafeStr, SqlStr};

/// The start of each dollar-quote tag in the SQL files. A schema name that contained one would end the quoted text early.
const DOLLAR_QUOTE: &str = "$outbox";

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
                "schema name {name:?} is invalid; use a name of 1 to 63 bytes without {DOLLAR_QUOTE}, for example \"outbox\""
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
        let sql = sql.replace("{claim}", include_str!("sql/claim/claim.sql"));
        let sql = sql.replace("{claim_few_events}", include_str!("sql/claim/claim_few_events.sql"));
        let sql = sql.replace("{periodic_condition}", include_str!("sql/claim/periodic_condition.sql"));
        let sql = sql.replace("{job_blocks_key}", include_str!("sql/jobs/job_blocks_key.sql"));
        let sql = sql.replace("{event_columns}", include_str!("sql/claim/event_columns.sql"));
        let sql = sql.replace("{api_roles}", include_str!("sql/migrations/api_roles.sql"));
        // Safe: only the quoted schema name was inserted.
        AssertSqlSafe(Arc::<str>::from(self.render(&sql))).into_sql_str()
    }
}

// All of these queries run as named prepared statements. An unnamed statement would be destroyed when sqlx
// runs its own query to look up the `tid` and `xid8` types.
macro_rules! statements {
    ($($folder:ident: [$($name:ident),*],)*) => {
        /// Every statement, with the schema's name filled in once.
        #[derive(Debug)]
        pub(crate) struct Statements {
            $($(pub(crate) $name: SqlStr,)*)*
        }

        impl Statements {
            pub(crate) fn new(schema: &Schema) -> Self {
                Self {
                    $($($name: schema.statement(
                        include_str!(concat!("sql/", stringify!($folder), "/", stringify!($name), ".sql"))
                    ),)*)*
                }
            }
        }
    };
}

statements! {
    actions: [action_add_events, action_add_progress, action_apply_next, action_begin, action_events,
        action_hold_queues, action_open, action_remaining, action_set_state, action_set_total, action_undone,
        actions, change_events, delete_finished, form_claim, form_finish, form_result, queue_forget,
        seq_advance_counters, seq_counter, seq_highest, seq_lock, seq_missing_privileges, seq_set,
        set_paused],
    adoption: [adoption_blockers, adoption_tables, adoptions, adoptions_exist],
    claim: [claim, claim_few_events, claim_few_events_periodic, claim_jobs, claim_periodic, claim_read,
        claim_read_jobs, claim_release, has_backlog, idle_queues, look_back, register_queues, take_jobs,
        take_one_job, wake_up_lock, wake_up_unlock],
    jobs: [job_policy_replace, job_queues, jobs_ack, jobs_heartbeat, jobs_read, jobs_settle, jobs_take_acked],
    limits: [limits, limits_override, limits_return_tokens, limits_set],
    routing: [copies_insert, endpoint_counts, endpoint_health, endpoint_history, endpoint_subscriptions,
        endpoints, endpoints_access, endpoints_record, endpoints_resume, endpoints_waiting, is_backed_up, line_read,
        lines, lines_wake, source_events],
    schedules: [schedule_definition, schedule_register, schedule_retry_early, schedule_runs, schedule_save,
        schedule_waiting_retry, schedules, schedules_confirm],
    settle: [relocate, settle, settle_part, snooze_errors],
    sources: [delivery_tenants, source_commit, source_progress, source_records, source_state, tenant_forget,
        tenants],
    status: [backlog_sample, backlog_size, blocked_keys, dead_letter_sample, event_actions, event_attempts,
        event_deliveries, event_history, event_snoozes, events_by_id, find_events, find_ids, find_in_phase,
        held_events, holds, job_limited_keys, job_runs, job_stats, missing_standby, open_claims, outstanding,
        payloads, phase_counts, postponed, relay_heartbeat, relays, row_locks, sessions, stats,
        unordered_queues, unsettled_count],
    support: [await_standby, has_citus, has_unrestricted_view, hidden_tables, is_citus_coordinator, is_read_only,
        missing_privileges, role_access, schema_problems],
    sweep: [purge_batch, purge_unbatched, recover_orphans, sweep, tidy],
}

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
        for name in ["", "a\0b", "x$outbox$y", "$outbox_name$", &"x".repeat(64)] {
            assert!(matches!(Schema::new(name), Err(StoreError::Unfit(_))), "{name:?}");
        }
    }
}
