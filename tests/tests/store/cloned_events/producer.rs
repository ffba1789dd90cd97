//! Enqueues through any driver of `outbox-schema`.

use outbox_schema::{EnqueueError, EnqueueStatement, Enqueued, NewEvent};
use sqlx::{AssertSqlSafe, PgConnection, SqliteConnection};

use super::property::Driver;

pub(super) enum Producer {
    SqlxPostgres(PgConnection),
    TokioPostgres(tokio_postgres::Client),
    SqlxSqlite(SqliteConnection),
    Rusqlite(rusqlite::Connection),
}

impl Driver for Producer {
    async fn execute(&mut self, sql: &'static str) {
        match self {
            Self::SqlxPostgres(connection) => sqlx::raw_sql(sql).execute(connection).await.map(drop).unwrap(),
            Self::TokioPostgres(client) => client.batch_execute(sql).await.unwrap(),
            Self::SqlxSqlite(connection) => sqlx::raw_sql(sql).execute(connection).await.map(drop).unwrap(),
            Self::Rusqlite(connection) => connection.execute_batch(sql).unwrap(),
        }
    }

    async fn enqueue_all(&mut self, events: Vec<NewEvent>) -> Result<Vec<Enqueued>, EnqueueError> {
        match self {
            Self::SqlxPostgres(connection) => outbox_schema::enqueue_all(connection, events).await,
            Self::TokioPostgres(client) => outbox_schema::tokio_postgres::enqueue_all(client, events).await,
            Self::SqlxSqlite(connection) => outbox_schema::enqueue_all(connection, events).await,
            Self::Rusqlite(connection) => outbox_schema::rusqlite::enqueue_all(connection, events),
        }
    }

    async fn enqueue(&mut self, event: NewEvent, as_statement: bool) -> Result<Enqueued, EnqueueError> {
        macro_rules! run {
            ($statement:expr, $connection:expr) => {{
                let statement = $statement;
                let query = sqlx::query(AssertSqlSafe(statement.sql().to_owned()));
                let query = statement.text_parameters().fold(query, sqlx::query::Query::bind);
                let result = query.bind(statement.binary_parameter()).execute($connection).await?;
                Ok(statement.outcome(result.rows_affected()))
            }};
        }
        match self {
            Self::SqlxPostgres(connection) if as_statement => {
                run!(EnqueueStatement::postgres(event)?, connection)
            }
            Self::SqlxSqlite(connection) if as_statement => {
                run!(EnqueueStatement::sqlite(event)?, connection)
            }
            Self::SqlxPostgres(connection) => outbox_schema::enqueue(connection, event).await,
            Self::TokioPostgres(client) => outbox_schema::tokio_postgres::enqueue(client, event).await,
            Self::SqlxSqlite(connection) => outbox_schema::enqueue(connection, event).await,
            Self::Rusqlite(connection) => outbox_schema::rusqlite::enqueue(connection, event),
        }
    }
}
