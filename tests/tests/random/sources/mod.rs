//! Soak tests for each kind of source. The suite `sources` runs the same scenario briefly, with a fixed seed.

#[path = "../../sources/chaos.rs"]
mod chaos;
#[allow(dead_code, reason = "the suite `sources` uses the rest")]
#[path = "../../sources/kinds.rs"]
mod kinds;
mod postgres;
#[allow(dead_code, reason = "the suite `sources` uses the rest")]
#[path = "../../sources/servers.rs"]
mod servers;
#[allow(dead_code, reason = "the suite `sources` uses the rest")]
#[path = "../../sources/setup.rs"]
mod setup;
#[path = "../../sources/writers.rs"]
mod writers;

use anyhow::Result;
use outbox_tests::fixture::Engine;

use self::kinds::{Kind, on_each};
use crate::faults::plan::soak_duration_or;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_source_survives_random_faults_on_postgres() -> Result<()> {
    chaos::run(Kind::MySql, Engine::Postgres, soak_duration_or(60)).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_source_survives_random_faults_on_sqlite() -> Result<()> {
    chaos::run(Kind::MySql, Engine::Sqlite, soak_duration_or(60)).await
}

async fn soak_on_both_stores(kind: Kind) -> Result<()> {
    let cases = [(kind, Engine::Postgres), (kind, Engine::Sqlite)];
    on_each(cases, async |kind, engine| chaos::run(kind, engine, soak_duration_or(60)).await).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tenants_on_mysql_survive_random_faults() -> Result<()> {
    soak_on_both_stores(Kind::MySqlDatabases).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tenants_in_sqlite_files_survive_random_faults() -> Result<()> {
    soak_on_both_stores(Kind::Files).await
}
