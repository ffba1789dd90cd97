//! What operators do to FAILED rows, any number of them, while their queues go on.

use std::time::Instant;

use outbox_store::{Change, Selection, StoreError, turn_of_claims};
use sqlx::postgres::PgArguments;
use sqlx::query::Query;
use sqlx::{Postgres, Row};
use uuid::Uuid;

use crate::shared::Inner;

/// Rows that are changed in one transaction: claims of their queues wait for it.
const PART: usize = 500;

/// Ids that are read at once.
const PAGE: i64 = 100_000;

/// The two arguments by which rows are selected.
pub(crate) fn selected(selection: &Selection) -> (Option<&[Uuid]>, Option<&str>) {
    match selection {
        Selection::Ids(ids) => (Some(ids), None),
        Selection::Queue(queue) => (None, Some(queue)),
        Selection::All => (None, None),
    }
}

impl Inner {
    /// Changes the selected FAILED rows, oldest first. What was done stays done when a later part fails.
    pub(crate) async fn change_failed(
        &self,
        selection: &Selection,
        change: &Change,
    ) -> Result<u64, StoreError> {
        let (mut changed, mut after) = (0, 0);
        loop {
            let ids = self.failed_ids(selection, &mut after).await?;
            for part in ids.chunks(PART) {
                let began = Instant::now();
                changed += self.count(&self.slow, self.change(part, change, None)).await?;
                if part.len() == PART {
                    tokio::time::sleep(turn_of_claims(began.elapsed(), rand::random())).await;
                }
            }
            if i64::try_from(ids.len()).is_ok_and(|read| read < PAGE) {
                return Ok(changed);
            }
        }
    }

    /// The next page of them, and where it ends.
    async fn failed_ids(&self, selection: &Selection, after: &mut i64) -> Result<Vec<Uuid>, StoreError> {
        let (ids, queue) = selected(selection);
        let query = self.query(&self.statements.failed_ids).bind(ids).bind(queue).bind(*after).bind(PAGE);
        let rows = self.rows(&self.slow, query).await?;
        let read = |row| -> Result<Uuid, sqlx::Error> {
            let row: &sqlx::postgres::PgRow = row;
            *after = row.try_get(1)?;
            row.try_get(0)
        };
        rows.iter().map(read).collect::<Result<_, _>>().map_err(crate::error::store_error)
    }

    /// Changes these events, and notes them with the action.
    pub(crate) fn change(
        &self,
        ids: &[Uuid],
        change: &Change,
        action: Option<i64>,
    ) -> Query<'static, Postgres, PgArguments> {
        self.query(&self.statements.change_events)
            .bind(change.name())
            .bind(ids.to_vec())
            .bind(change.to().map(str::to_owned))
            .bind(action)
    }
}
