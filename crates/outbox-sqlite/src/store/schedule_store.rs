//! Implements [`ScheduleStore`] for SQLite.

use async_trait::async_trait;
use outbox_store::StoreError;
use outbox_store::schedules::{NewRun, Run, ScheduleRow, ScheduleStore, WaitingRetry};
use time::OffsetDateTime;

use super::SqliteStore;
use crate::schedules;

#[async_trait]
impl ScheduleStore for SqliteStore {
    async fn register_schedule(&self, name: &str) -> Result<(), StoreError> {
        let name = name.to_owned();
        self.write(move |conn| schedules::register(conn, &name)).await
    }

    async fn read_schedules(&self) -> Result<(OffsetDateTime, Vec<ScheduleRow>), StoreError> {
        self.read(schedules::read).await
    }

    async fn schedule_definition(&self, name: &str) -> Result<Option<String>, StoreError> {
        let name = name.to_owned();
        self.read(move |conn| schedules::definition(conn, &name)).await
    }

    async fn save_schedule(
        &self,
        row: &ScheduleRow,
        definition: Option<&str>,
        run: Option<&NewRun>,
    ) -> Result<bool, StoreError> {
        let (row, definition, run) = (row.clone(), definition.map(str::to_owned), run.cloned());
        self.write(move |conn| schedules::save(conn, &row, definition.as_deref(), run.as_ref())).await
    }

    async fn confirm_schedules(
        &self,
        revisions: &[(String, i64)],
        until: OffsetDateTime,
    ) -> Result<(), StoreError> {
        for batch in revisions.chunks(super::ROWS_PER_TRANSACTION as usize) {
            let batch = batch.to_vec();
            self.write(move |conn| schedules::confirm(conn, &batch, until)).await?;
        }
        Ok(())
    }

    async fn schedule_runs(&self, name: &str, limit: u32) -> Result<Vec<Run>, StoreError> {
        let name = name.to_owned();
        self.read(move |conn| schedules::runs(conn, &name, limit)).await
    }

    async fn waiting_retry(&self, name: &str, queue: &str) -> Result<Option<WaitingRetry>, StoreError> {
        let (name, queue) = (name.to_owned(), queue.to_owned());
        self.read(move |conn| schedules::waiting_retry(conn, &name, &queue)).await
    }

    async fn retry_early(&self, retry: &WaitingRetry, counts: bool) -> Result<(), StoreError> {
        let retry = retry.clone();
        self.write(move |conn| schedules::retry_early(conn, &retry, counts)).await
    }
}
