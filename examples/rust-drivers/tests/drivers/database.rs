//! Creates a migrated database for one test, and inspects it through a separate connection.

use std::env;
use std::process::Command;

use anyhow::{Context, Result, ensure};
use processed_events::{Engine, ProcessedEvents};
use sea_orm::{ConnectionTrait, DatabaseConnection, Statement};

pub struct Database {
    pub engine: Engine,
    pub url: String,
    pub connection: DatabaseConnection,
}

impl Database {
    pub async fn create(engine: Engine, name: &str) -> Result<Self> {
        let directory = variable("OUTBOX_TEST_DRIVERS_DIR")?;
        let url = match engine {
            Engine::Postgres => {
                let url = |name| format!("postgres://postgres@localhost:5432/{name}?host={directory}");
                let server = sea_orm::Database::connect(url("postgres")).await?;
                server.execute_unprepared(&format!("CREATE DATABASE {name}")).await?;
                url(name)
            }
            Engine::Sqlite => format!("sqlite://{directory}/{name}.db"),
        };
        migrate(&url, &[])?;
        let connection = sea_orm::Database::connect(&url).await?;
        connection.execute_unprepared(&ProcessedEvents::default().sql(engine)).await?;
        Ok(Self { engine, url, connection })
    }

    /// Counts the rows of a table, which can be followed by a `WHERE` clause.
    pub async fn count(&self, rows: &str) -> Result<i64> {
        let sql = format!("SELECT count(*) FROM {rows}");
        let query = Statement::from_string(self.connection.get_database_backend(), sql);
        Ok(self.connection.query_one(query).await?.context("no count")?.try_get_by_index(0)?)
    }
}

pub fn migrate(url: &str, arguments: &[&str]) -> Result<()> {
    let mut command = Command::new(variable("OUTBOX_BIN")?);
    command.env_clear().args(["migrate", "up", "--set", &format!("store.url={url}")]).args(arguments);
    let output = command.output()?;
    ensure!(output.status.success(), "outbox migrate up: {}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}

pub fn variable(name: &str) -> Result<String> {
    env::var(name).with_context(|| format!("{name} is not set: run these tests with scripts/check-drivers"))
}
