//! Implements [`ActionStore`]: the selection, progress and state of bulk actions.

use std::time::Duration;

use async_trait::async_trait;
use outbox_store::{
    ACTION_LEASE, Action, ActionLease, ActionState, ActionStore, ActionUpdate, Change, NewAction, StoreError,
};
use sqlx::Row;
use sqlx::postgres::PgRow;
use uuid::Uuid;

use crate::store::PostgresStore;
use crate::wire::{big_count, optional_time, read, time_at};

#[async_trait]
impl ActionStore for PostgresStore {
    async fn open_action(&self, action: &NewAction, runner: i64) -> Result<i64, StoreError> {
        let shared = &self.shared;
        let query = shared
            .query(&shared.statements.action_open)
            .bind(action.who.clone())
            .bind(action.what.clone())
            .bind(action.filter.clone())
            .bind(action.command.clone())
            .bind(bigint(action.total))
            .bind(bigint(action.skipped))
            .bind(action.interval.map(|interval| bigint(interval.as_micros())))
            .bind(runner)
            .bind(bigint(ACTION_LEASE.as_millis()));
        Ok(shared.count(&shared.slow, query).await?.cast_signed())
    }

    async fn hold_queues(&self, lease: ActionLease, queues: &[String]) -> Result<bool, StoreError> {
        let shared = &self.shared;
        let query = shared.query(&shared.statements.action_hold_queues).bind(lease.no).bind(lease.runner);
        shared.boolean(&shared.slow, query.bind(bigint(ACTION_LEASE.as_millis())).bind(queues)).await
    }

    async fn set_total(&self, lease: ActionLease, total: u64, skipped: u64) -> Result<bool, StoreError> {
        let shared = &self.shared;
        let query = shared.query(&shared.statements.action_set_total).bind(lease.no).bind(lease.runner);
        shared.boolean(&shared.slow, query.bind(bigint(total)).bind(bigint(skipped))).await
    }

    async fn add_events(
        &self,
        lease: ActionLease,
        ids: &[Uuid],
        change: &Change,
    ) -> Result<bool, StoreError> {
        let shared = &self.shared;
        let query = shared
            .query(&shared.statements.action_add_events)
            .bind(lease.no)
            .bind(lease.runner)
            .bind(bigint(ACTION_LEASE.as_millis()))
            .bind(ids.to_vec())
            .bind(change.name())
            .bind(change.to().map(str::to_owned));
        shared.boolean(&shared.slow, query).await
    }

    async fn apply_next(&self, lease: ActionLease, limit: u32) -> Result<Option<(u64, u64)>, StoreError> {
        let shared = &self.shared;
        let limit = i32::try_from(limit).unwrap_or(i32::MAX);
        let query =
            shared.query(&shared.statements.action_apply_next).bind(lease.no).bind(lease.runner).bind(limit);
        let counts = |row: &PgRow| Ok((big_count(row, "processed")?, big_count(row, "changed")?));
        Ok(read(&shared.rows(&shared.slow, query).await?, counts)?.pop())
    }

    async fn add_progress(
        &self,
        lease: ActionLease,
        processed: u64,
        changed: u64,
    ) -> Result<bool, StoreError> {
        let shared = &self.shared;
        let query = shared.query(&shared.statements.action_add_progress).bind(lease.no).bind(lease.runner);
        shared.boolean(&shared.slow, query.bind(bigint(processed)).bind(bigint(changed))).await
    }

    async fn update_action(&self, lease: ActionLease, update: &ActionUpdate) -> Result<bool, StoreError> {
        let shared = &self.shared;
        let query = shared
            .query(&shared.statements.action_set_state)
            .bind(lease.no)
            .bind(update.needs_lease().then_some(lease.runner))
            .bind(update.keeps_selection().then_some(lease.runner))
            .bind(update.state().name())
            .bind(update.error().map(|error| shared.storable(error)))
            .bind(bigint(ACTION_LEASE.as_millis()));
        shared.boolean(&shared.slow, query).await
    }

    async fn remaining_events(&self, no: i64) -> Result<Vec<(Uuid, Option<String>)>, StoreError> {
        let shared = &self.shared;
        let query = shared.query(&shared.statements.action_remaining).bind(no);
        read(&shared.rows(&shared.slow, query).await?, |row| Ok((row.try_get(0)?, row.try_get(1)?)))
    }

    async fn find_actions(
        &self,
        newest: i64,
        command: Option<&str>,
        limit: u32,
    ) -> Result<Vec<Action>, StoreError> {
        let shared = &self.shared;
        let query = shared
            .query(&shared.statements.actions)
            .bind(newest)
            .bind(command.map(str::to_owned))
            .bind(i64::from(limit));
        read(&shared.rows(&shared.slow, query).await?, read_action)
    }

    async fn claim_form(&self, id: Uuid) -> Result<bool, StoreError> {
        let shared = &self.shared;
        shared.boolean(&shared.slow, shared.query(&shared.statements.form_claim).bind(id)).await
    }

    async fn finish_form(&self, id: Uuid, result: Option<&str>) -> Result<(), StoreError> {
        let shared = &self.shared;
        let query = shared.query(&shared.statements.form_finish).bind(id).bind(result);
        shared.rows(&shared.slow, query).await.map(|_| ())
    }

    async fn form_result(&self, id: Uuid) -> Result<Option<String>, StoreError> {
        let shared = &self.shared;
        let rows = shared.rows(&shared.slow, shared.query(&shared.statements.form_result).bind(id)).await?;
        Ok(read(&rows, |row| row.try_get("result"))?.pop().flatten())
    }
}

fn bigint(number: impl TryInto<i64>) -> i64 {
    number.try_into().unwrap_or(i64::MAX)
}

fn read_action(row: &PgRow) -> Result<Action, sqlx::Error> {
    let optional_count =
        |column| Ok::<_, sqlx::Error>(row.try_get::<Option<i64>, _>(column)?.map(i64::unsigned_abs));
    let (who, what, filter) = (row.try_get("who")?, row.try_get("what")?, row.try_get("filter")?);
    let mut action = Action::new(row.try_get("no")?, time_at(row, "at")?, who, what, filter);
    action.events = big_count(row, "events")?;
    action.undone_at = optional_time(row, "undone_at")?;
    action.state = ActionState::of(row.try_get("state")?);
    action.error = row.try_get("error")?;
    action.total = optional_count("total")?;
    action.skipped = big_count(row, "skipped")?;
    action.can_resume = row.try_get("can_resume")?;
    action.interval = optional_count("interval_us")?.map(Duration::from_micros);
    Ok(action)
}
