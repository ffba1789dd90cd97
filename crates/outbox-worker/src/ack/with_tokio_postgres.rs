//! Acks a job through tokio-postgres.

use tokio_postgres::types::Type;
use tokio_postgres::{Client, Transaction};

use super::sealed::Sealed;
use super::{AckError, Connection, LEASE_LOST, postgres_statement};

impl Connection for Client {}
impl Sealed for Client {
    async fn execute_ack(&mut self, schema: Option<&str>, token: &str) -> Result<(), AckError> {
        processed_events::autocommit::check_tokio_postgres(self, "ack", execute(self, schema, token)).await
    }
}

impl Connection for Transaction<'_> {}
impl Sealed for Transaction<'_> {
    async fn execute_ack(&mut self, schema: Option<&str>, token: &str) -> Result<(), AckError> {
        execute(self.client(), schema, token).await
    }
}

/// Uses no named prepared statement, so that it also works behind a transaction pooler.
async fn execute(client: &Client, schema: Option<&str>, token: &str) -> Result<(), AckError> {
    let result = client.query_typed(&postgres_statement(schema), &[(&token, Type::TEXT)]).await;
    result.map(drop).map_err(|error| {
        let is_lease_lost = error.as_db_error().is_some_and(|error| error.message().starts_with(LEASE_LOST));
        AckError { is_lease_lost, source: error.into() }
    })
}
