//! Runs a test on both database engines.

use outbox_tests::harness::{PostgresHarness, SqlHarness, SqliteHarness};
use outbox_tests::postgres::shared;

/// Runs `test` on a fresh database of each engine, and then checks the table invariants.
pub(super) async fn on_each_engine(test: impl AsyncFn(&dyn SqlHarness)) {
    // scripts/test sets this when it repeats the tests with another PostgreSQL version.
    if std::env::var_os("OUTBOX_TEST_POSTGRES_ONLY").is_none() {
        let sqlite = SqliteHarness::new().await;
        test(&sqlite).await;
        sqlite.assert_invariants().await;
    }
    on_each_postgres(async |h| test(h).await).await;
}

/// Like [`on_each_engine`], but without SQLite.
pub(super) async fn on_each_postgres(test: impl AsyncFn(&PostgresHarness)) {
    let h = PostgresHarness::new(shared()).await;
    test(&h).await;
    h.assert_invariants().await;
}
