//! Soak tests for sources on PostgreSQL.

use anyhow::Result;
use outbox_tests::fixture::Engine;

use super::kinds::{Kind, on_each};
use super::{chaos, soak_on_both_stores};
use crate::faults::plan::soak_duration_or;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_source_survives_random_faults() -> Result<()> {
    soak_on_both_stores(Kind::Postgres).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tenants_in_databases_survive_random_faults() -> Result<()> {
    soak_on_both_stores(Kind::PostgresDatabases).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tenants_in_schemas_survive_random_faults() -> Result<()> {
    soak_on_both_stores(Kind::PostgresSchemas).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn sources_survive_random_faults_behind_pgbouncer() -> Result<()> {
    let cases = [(Kind::Postgres, Engine::Postgres), (Kind::PostgresSchemas, Engine::Sqlite)];
    on_each(cases, async |kind, engine| chaos::run_behind_pgbouncer(kind, engine, soak_duration_or(60)).await)
        .await
}
