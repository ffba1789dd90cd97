//! Runs the migrations and reads the rows on each database engine.

/// `sqlx::Postgres`, `sqlx::MySql` or `sqlx::Sqlite`, if its Cargo feature is enabled. This trait is sealed.
pub trait Database: sealed::Engine {}

/// Each row's columns as a JSON object, and its binary payload.
type Rows = Vec<(Vec<u8>, Option<Vec<u8>>)>;

mod sealed {
    pub trait Engine: sqlx::Database {
        fn create_tables(pool: &sqlx::Pool<Self>) -> impl Future<Output = sqlx::Result<()>> + Send;
        fn create_source_tables(pool: &sqlx::Pool<Self>) -> impl Future<Output = sqlx::Result<()>> + Send;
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

    async fn create_source_tables(pool: &sqlx::PgPool) -> sqlx::Result<()> {
        sqlx::raw_sql(include_str!("../postgres-source-migrations/0002_source.sql"))
            .execute(pool)
            .await
            .map(drop)
    }

    async fn rows(connection: &mut sqlx::PgConnection) -> sqlx::Result<Rows> {
        let is_source = sqlx::query_scalar(include_str!("sql/postgres_is_source.sql")).bind("outbox_tasks");
        let select = if is_source.fetch_one(&mut *connection).await? {
            include_str!("sql/postgres_source_rows.sql")
        } else {
            include_str!("sql/postgres_rows.sql")
        };
        sqlx::query_as(select).fetch_all(connection).await
    }
}

#[cfg(feature = "mysql")]
impl Database for sqlx::MySql {}

#[cfg(feature = "mysql")]
impl sealed::Engine for sqlx::MySql {
    async fn create_tables(pool: &sqlx::MySqlPool) -> sqlx::Result<()> {
        Self::create_source_tables(pool).await
    }

    async fn create_source_tables(pool: &sqlx::MySqlPool) -> sqlx::Result<()> {
        sqlx::raw_sql(include_str!("../mysql-migrations/0002_source.sql")).execute(pool).await.map(drop)
    }

    async fn rows(connection: &mut sqlx::MySqlConnection) -> sqlx::Result<Rows> {
        sqlx::query_as(include_str!("sql/mysql_rows.sql")).fetch_all(connection).await
    }
}

#[cfg(feature = "sqlite")]
impl Database for sqlx::Sqlite {}

#[cfg(feature = "sqlite")]
impl sealed::Engine for sqlx::Sqlite {
    async fn create_tables(pool: &sqlx::SqlitePool) -> sqlx::Result<()> {
        run_sqlite_script(pool, outbox_sqlite::migrations_sql_in_transaction(0)).await
    }

    async fn create_source_tables(pool: &sqlx::SqlitePool) -> sqlx::Result<()> {
        if has_sqlite_column(pool, "status").await? {
            let is_store = "cannot create the tables of a source: the database is already a store, so remove \
                            `create_tables` or the migration that has created it";
            return Err(sqlx::Error::Configuration(is_store.into()));
        }
        run_sqlite_script(pool, include_str!("../sqlite-source-migrations/0002_source.sql").to_owned()).await
    }

    async fn rows(connection: &mut sqlx::SqliteConnection) -> sqlx::Result<Rows> {
        let is_source = has_sqlite_column(&mut *connection, "held").await?;
        let created_at = if is_source { "inserted_us / 1000" } else { "created_at" };
        let select = include_str!("sql/sqlite_rows.sql").replace("{created_at}", created_at);
        sqlx::query_as(sqlx::AssertSqlSafe(select)).fetch_all(connection).await
    }
}

#[cfg(feature = "sqlite")]
async fn has_sqlite_column(database: impl sqlx::SqliteExecutor<'_>, name: &str) -> sqlx::Result<bool> {
    let select = "SELECT EXISTS (SELECT 1 FROM pragma_table_info('outbox_tasks') WHERE name = ?)";
    sqlx::query_scalar(select).bind(name).fetch_one(database).await
}

#[cfg(feature = "sqlite")]
async fn run_sqlite_script(pool: &sqlx::SqlitePool, script: String) -> sqlx::Result<()> {
    sqlx::raw_sql("PRAGMA journal_mode = WAL").execute(pool).await?;
    let mut tx = pool.begin_with("BEGIN IMMEDIATE").await?;
    sqlx::Executor::execute(&mut *tx, sqlx::AssertSqlSafe(script)).await?;
    tx.commit().await
}
