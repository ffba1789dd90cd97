//! Implements [`AdoptionStore`] by running each operation on the read or write connection.

use async_trait::async_trait;
use outbox_store::adoption::{
    Adoption, AdoptionStore, Imported, Mapping, SAMPLE_SIZE, SourceTable, TextRow, identifier, select_as_text,
};
use outbox_store::{Event, StoreError};

use super::SqliteStore;
use crate::{adoption, rows};

#[async_trait]
impl AdoptionStore for SqliteStore {
    fn tasks_table(&self) -> String {
        "outbox_tasks".to_owned()
    }

    async fn source_table(&self, name: &str) -> Result<SourceTable, StoreError> {
        let name = name.to_owned();
        self.read(move |conn| adoption::source_table(conn, &name)).await
    }

    async fn candidate_tables(&self) -> Result<Vec<SourceTable>, StoreError> {
        self.read(adoption::candidate_tables).await
    }

    async fn try_mapping(&self, table: &SourceTable, mapping: &Mapping) -> Result<bool, StoreError> {
        let owned = || (table.name.clone(), mapping.clone());
        let (table, mapping) = owned();
        // The search may scan the table, so it must not hold the write lock.
        let sample = self.read(move |conn| adoption::find_sample(conn, &table, &mapping)).await?;
        let (has_sample, (table, mapping)) = (sample.is_some(), owned());
        self.write(move |conn| {
            adoption::try_sample(conn, &table, &mapping, sample.as_deref().unwrap_or("0"))
        })
        .await?;
        Ok(has_sample)
    }

    async fn count_rows(&self, table: &str, condition: &str) -> Result<u64, StoreError> {
        let (table, condition) = (table.to_owned(), condition.to_owned());
        self.read(move |conn| adoption::count_rows(conn, &table, &condition)).await
    }

    async fn select(&self, table: &str, values: &[&str], clauses: &str) -> Result<Vec<TextRow>, StoreError> {
        let sql = select_as_text(&identifier(table), values, clauses);
        self.read(move |conn| adoption::query_texts(conn, &sql)).await
    }

    async fn sample_events(
        &self,
        table: &SourceTable,
        mapping: &Mapping,
        condition: &str,
    ) -> Result<Vec<(String, Event)>, StoreError> {
        let owned = || (table.name.clone(), mapping.clone());
        let ((table, mapping), condition) = (owned(), condition.to_owned());
        let sample = self
            .read(move |conn| adoption::find_rows(conn, &table, &mapping, &condition, SAMPLE_SIZE))
            .await?;
        let (Some(sample), (table, mapping)) = (sample, owned()) else { return Ok(Vec::new()) };
        let mut events =
            self.write(move |conn| adoption::sample_events(conn, &table, &mapping, &sample)).await?;
        events.iter_mut().for_each(|(_, event)| rows::classify(event));
        Ok(events)
    }

    fn is_future(&self, column: &str, _kind: &str) -> String {
        adoption::is_future(column)
    }

    async fn adoption_script(&self, table: &SourceTable, mapping: &Mapping) -> Result<String, StoreError> {
        let (table, mapping) = (table.name.clone(), mapping.clone());
        self.read(move |conn| adoption::text(conn, &table, &mapping)).await
    }

    async fn adopt(&self, table: &SourceTable, mapping: &Mapping) -> Result<Imported, StoreError> {
        let (table, mapping) = (table.name.clone(), mapping.clone());
        self.write(move |conn| adoption::adopt(conn, &table, &mapping)).await
    }

    async fn undo_adoption(&self, table: &str) -> Result<(), StoreError> {
        let table = table.to_owned();
        self.write(move |conn| adoption::undo(conn, &table)).await
    }

    async fn adoptions(&self) -> Result<Vec<Adoption>, StoreError> {
        self.read(adoption::list).await
    }
}
