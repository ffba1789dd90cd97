//! Soak tests for a MySQL source. The integrations run the same scenario briefly, with a fixed seed.

#[path = "../../integrations/mysql/chaos.rs"]
mod chaos;
#[allow(dead_code, reason = "the integrations use the rest")]
#[path = "../../integrations/mysql/setup.rs"]
mod setup;
#[path = "../../integrations/mysql/writers.rs"]
mod writers;

use anyhow::Result;
use outbox_tests::fixture::Engine;

use crate::faults::plan::soak_duration_or;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_source_survives_random_faults_on_postgres() -> Result<()> {
    chaos::run(Engine::Postgres, soak_duration_or(60)).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_source_survives_random_faults_on_sqlite() -> Result<()> {
    chaos::run(Engine::Sqlite, soak_duration_or(60)).await
}
