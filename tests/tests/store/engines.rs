//! Runs a test on every supported database.

use outbox_tests::harness::{PostgresHarness, SqlHarness, SqliteHarness};
use outbox_tests::postgres::{Postgres, oldest, shared};

/// Returns one server of each installed PostgreSQL version. The `oldest_postgres` tests report a missing one.
pub(super) fn servers() -> impl Iterator<Item = &'static Postgres> {
    shared().iter().chain(std::env::var_os("OUTBOX_TEST_POSTGRES13_BIN").and_then(|_| oldest()))
}

/// Runs `test` on a fresh database of each engine and version, and then checks the table invariants.
pub(super) async fn on_each_engine(test: impl AsyncFn(&dyn SqlHarness)) {
    let sqlite = SqliteHarness::in_memory_if_possible().await;
    test(&sqlite).await;
    sqlite.assert_invariants().await;
    on_each_postgres(async |h| test(h).await).await;
}

/// Like [`on_each_engine`], but without SQLite.
pub(super) async fn on_each_postgres(test: impl AsyncFn(&PostgresHarness)) {
    for server in servers() {
        let h = PostgresHarness::new(server).await;
        test(&h).await;
        h.assert_invariants().await;
    }
}
