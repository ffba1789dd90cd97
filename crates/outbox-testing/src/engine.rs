//! Runs the migrations and reads the rows on each database engine.

/// `sqlx::Postgres` or `sqlx::Sqlite`, if its Cargo feature is enabled. This trait is sealed.
pub trait Database: sealed::Engine {}

/// Each row's columns as a JSON object, and its binary payload.
type Rows = Vec<(String, Option<Vec<u8>>)>;

mod sealed {
    pub trait Engine: sqlx::Database {
        fn create_tables(pool: &sqlx::Pool<Self>) -> impl Future<Output = sqlx::Result<()>> + Send;
        fn rows(connection: &mut Self::Connection) -> impl Future<Output = sqlx::Result<super::Rows>> + Send;
    }
}

#[cfg(feature = "postgres")]
impl Database for sqlx::Postgres {}

#[cfg(feature = "postgres")]
impl sealed::Engine for sqlx::Postgres {
    async fn create_tables(pool: &sqlx::PgPool) -> sqlx::Result<()> {
        let schema: Option<String> =
            sqlx::query_scalar("SELECT current_schema()::text").fetch_one(pool).await?;
        let no_schema = "cannot create the outbox tables: no schema of the search_path exists, so run CREATE SCHEMA first";
        let schema = schema.ok_or_else(|| sqlx::Error::Configuration(no_schema.into()))?;
        let script =
            outbox_postgres::migrations_sql_in_transaction(&schema, 0).map_err(sqlx::Error::config)?;
        // Statements sent in one string share a transaction.
        sqlx::raw_sql(sqlx::AssertSqlSafe(script)).execute(pool).await.map(drop)
    }

    async fn rows(connection: &mut sqlx::PgConnection) -> sqlx::Result<Rows> {
        sqlx::query_as(include_str!("sql/postgres_rows.sql")).fetch_all(connection).await
    }
}

#[cfg(feature = "sqlite")]
impl Database for sqlx::Sqlite {}

#[cfg(feature = "sqlite")]
impl sealed::Engine for sqlx::Sqlite {
    async fn create_tables(pool: &sqlx::SqlitePool) -> sqlx::Result<()> {
        sqlx::raw_sql("PRAGMA journal_mode = WAL").execute(pool).await?;
        let script = sqlx::AssertSqlSafe(outbox_sqlite::migrations_sql_in_transaction(0));
        let mut tx = pool.begin_with("BEGIN IMMEDIATE").await?;
        sqlx::Executor::execute(&mut *tx, script).await?;
        tx.commit().await
    }

    async fn rows(connection: &mut sqlx::SqliteConnection) -> sqlx::Result<Rows> {
        sqlx::query_as(include_str!("sql/sqlite_rows.sql")).fetch_all(connection).await
    }
}
