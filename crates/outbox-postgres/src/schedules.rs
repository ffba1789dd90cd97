//! Implements [`ScheduleStore`] for PostgreSQL.

use async_trait::async_trait;
use outbox_store::StoreError;
use outbox_store::schedules::{Cursors, Fired, ScheduleStore, TickEvent};
use sqlx::Row;
use time::OffsetDateTime;

use crate::error::store_error;
use crate::shared::Inner;
use crate::wire::{read, time_at};

#[async_trait]
impl ScheduleStore for Inner {
    async fn register_schedule(&self, name: &str) -> Result<(), StoreError> {
        self.rows(&self.quick, self.query(&self.statements.schedule_register).bind(name)).await.map(drop)
    }

    async fn cursors(&self) -> Result<Cursors, StoreError> {
        let rows = self.rows(&self.quick, self.query(&self.statements.schedules)).await?;
        let now = rows.first().ok_or(sqlx::Error::RowNotFound).and_then(|row| time_at(row, "now"));
        let schedules = read(&rows, |row| {
            let Some(name) = row.try_get("name")? else { return Ok(None) };
            Ok(Some((name, time_at(row, "created_at")?, time_at(row, "last_tick")?)))
        })?;
        Ok(Cursors::new(now.map_err(store_error)?, schedules.into_iter().flatten()))
    }

    async fn fire(
        &self,
        name: &str,
        tick: OffsetDateTime,
        event: Option<&TickEvent>,
    ) -> Result<Fired, StoreError> {
        let query = self
            .query(&self.statements.schedule_fire)
            .bind(name)
            .bind(tick)
            .bind(event.map(|event| event.skip_overlap))
            .bind(event.map(|event| event.id))
            .bind(event.map(|event| &event.queue))
            .bind(event.map(|event| &event.event_type))
            .bind(event.map(|event| &event.payload))
            .bind(event.map(|event| &event.headers));
        Ok(match read(&self.rows(&self.quick, query).await?, |row| row.try_get(0))?[..] {
            [Some(true)] => Fired::Enqueued,
            [Some(false)] => Fired::Skipped,
            _ => Fired::AlreadyDone,
        })
    }
}
