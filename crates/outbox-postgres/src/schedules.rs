//! Implements [`ScheduleStore`] for PostgreSQL.

use async_trait::async_trait;
use outbox_store::schedules::{NewRun, Run, ScheduleRow, ScheduleStore, WaitingRetry};
use outbox_store::{EventState, StoreError};
use sqlx::Row;
use sqlx::postgres::PgRow;
use time::OffsetDateTime;

use crate::error::store_error;
use crate::shared::Shared;
use crate::wire::{count, optional_time, read, time_at};

#[async_trait]
impl ScheduleStore for Shared {
    async fn register_schedule(&self, name: &str) -> Result<(), StoreError> {
        self.rows(&self.quick, self.query(&self.statements.schedule_register).bind(name)).await.map(drop)
    }

    async fn read_schedules(&self) -> Result<(OffsetDateTime, Vec<ScheduleRow>), StoreError> {
        let rows = self.rows(&self.quick, self.query(&self.statements.schedules)).await?;
        let now = rows.first().ok_or(sqlx::Error::RowNotFound).and_then(|row| time_at(row, "now"));
        let schedules = read(&rows, |row| {
            let Some(name) = row.try_get("name")? else { return Ok(None) };
            Ok(Some(ScheduleRow {
                name,
                revision: row.try_get("revision")?,
                created_at: time_at(row, "created_at")?,
                last_tick: time_at(row, "last_tick")?,
                checked_until: optional_time(row, "checked_until")?,
                paused_at: optional_time(row, "paused_at")?,
                state: row.try_get("state")?,
                last_run: event_state(row, "last_status", "last_has_failed")?,
                last_completed: optional_time(row, "last_completed")?,
            }))
        })?;
        Ok((now.map_err(store_error)?, schedules.into_iter().flatten().collect()))
    }

    async fn schedule_definition(&self, name: &str) -> Result<Option<String>, StoreError> {
        let rows =
            self.rows(&self.quick, self.query(&self.statements.schedule_definition).bind(name)).await?;
        Ok(read(&rows, |row| row.try_get(0))?.pop().flatten())
    }

    async fn save_schedule(
        &self,
        row: &ScheduleRow,
        definition: Option<&str>,
        run: Option<&NewRun>,
    ) -> Result<bool, StoreError> {
        let query = self
            .query(&self.statements.schedule_save)
            .bind(&row.name)
            .bind(row.revision)
            .bind(row.created_at)
            .bind(row.last_tick)
            .bind(row.checked_until)
            .bind(row.paused_at)
            .bind(&row.state)
            .bind(definition)
            .bind(run.map(|run| run.id))
            .bind(run.map(|run| run.scheduled_at))
            .bind(run.map(|run| run.is_manual))
            .bind(run.map(|run| &run.queue))
            .bind(run.map(|run| &run.event_type))
            .bind(run.map(|run| &run.payload))
            .bind(run.map(|run| &run.headers))
            .bind(run.and_then(|run| run.max_retries).map(i64::from));
        self.boolean(&self.quick, query).await
    }

    async fn confirm_schedules(
        &self,
        revisions: &[(String, i64)],
        until: OffsetDateTime,
    ) -> Result<(), StoreError> {
        let (names, revisions): (Vec<String>, Vec<i64>) = revisions.iter().cloned().unzip();
        let query = self.query(&self.statements.schedules_confirm).bind(names).bind(revisions).bind(until);
        self.rows(&self.quick, query).await.map(drop)
    }

    async fn schedule_runs(&self, name: &str, limit: u32) -> Result<Vec<Run>, StoreError> {
        let query = self.query(&self.statements.schedule_runs).bind(name).bind(i64::from(limit));
        read(&self.rows(&self.quick, query).await?, |row| {
            Ok(Run {
                id: row.try_get("id")?,
                scheduled_at: time_at(row, "scheduled_at")?,
                is_manual: row.try_get("is_manual")?,
                state: event_state(row, "status", "has_failed")?,
                finished_at: optional_time(row, "settled_at")?,
                retry_count: count(row, "retry_count")?,
                last_error: row.try_get("last_error")?,
            })
        })
    }

    async fn waiting_retry(&self, name: &str, queue: &str) -> Result<Option<WaitingRetry>, StoreError> {
        let query = self.query(&self.statements.schedule_waiting_retry).bind(name).bind(queue);
        let mut found = read(&self.rows(&self.quick, query).await?, |row| {
            Ok(WaitingRetry {
                id: row.try_get("id")?,
                retry_count: count(row, "retry_count")?,
                due_at: time_at(row, "available_at")?,
                is_ordered: row.try_get("is_ordered")?,
            })
        })?;
        Ok(found.pop())
    }

    async fn retry_early(&self, retry: &WaitingRetry, counts: bool) -> Result<(), StoreError> {
        let query = self.query(&self.statements.schedule_retry_early).bind(retry.id);
        self.rows(&self.quick, query.bind(i64::from(retry.retry_count)).bind(counts)).await.map(drop)
    }
}

fn event_state(row: &PgRow, status: &str, has_failed: &str) -> Result<Option<EventState>, sqlx::Error> {
    let has_failed = row.try_get(has_failed)?;
    Ok(row.try_get::<Option<&str>, _>(status)?.map(|status| EventState::of(status, has_failed)))
}
