//! Acks a job through tokio-postgres.

use tokio_postgres::types::Type;

use super::sealed::Sealed;
use super::{AckError, LEASE_LOST, Transaction, postgres_statement};

impl Transaction for tokio_postgres::Transaction<'_> {}
impl Sealed for tokio_postgres::Transaction<'_> {
    /// Uses no named prepared statement, so that it also works behind a transaction pooler.
    async fn execute_ack(&mut self, schema: Option<&str>, token: &str) -> Result<(), AckError> {
        let result = self.query_typed(&postgres_statement(schema), &[(&token, Type::TEXT)]).await;
        result.map(drop).map_err(|error| {
            let (sqlstate, message) =
                error.as_db_error().map(|error| (error.code().code(), error.message())).unwrap_or_default();
            let is_lease_lost = message.starts_with(LEASE_LOST);
            AckError::outside_postgres_store(sqlstate, message)
                .unwrap_or_else(|| AckError { is_lease_lost, source: error.into() })
        })
    }
}
