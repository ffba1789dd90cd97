//! Counts the pages that PostgreSQL accesses. Unlike timing, this measure of cost does not depend on machine
//! load.

use std::sync::LazyLock;
use std::time::Duration;

use outbox_tests::harness::PostgresHarness;
use outbox_tests::postgres::{Postgres, start_installed};
use sqlx::{Connection, PgConnection};
use tokio::sync::{Mutex, MutexGuard};

const COUNT_PAGE_ACCESSES: &str = "SELECT sum(heap_blks_read + heap_blks_hit + idx_blks_read + idx_blks_hit)::bigint \
    FROM pg_statio_user_tables WHERE relname = ANY($1)";

const COUNT_OTHER_SESSIONS: &str = "SELECT count(*) FROM pg_stat_activity \
    WHERE datname = current_database() AND backend_type = 'client backend' AND pid <> pg_backend_pid()";

/// Before version 15, PostgreSQL reads statistics from a file, which it refreshes only once the file has
/// this age (`PGSTAT_STAT_INTERVAL`).
const STATISTICS_FILE_MAX_AGE: Duration = Duration::from_millis(500);

/// Returns a server that no other test uses until the guard is dropped.
///
/// When a long transaction ends, claims in every database on that server rescan older rows. Transactions of
/// other tests would therefore distort the page counts.
pub(super) async fn exclusive_server() -> (&'static Postgres, MutexGuard<'static, ()>) {
    static SERVER: LazyLock<Postgres> = LazyLock::new(start_installed);
    static IN_USE: Mutex<()> = Mutex::const_new(());
    (&SERVER, IN_USE.lock().await)
}

/// Counts page accesses for a set of tables and their indexes.
pub(super) struct PageCounter {
    tables: &'static [&'static str],
    observer: PgConnection,
    /// The number of sessions that were open before counting started. A session's page counts are complete
    /// only after it exits, so the counter waits for all newer sessions to exit.
    initial_sessions: u64,
    counted: i64,
}

impl PageCounter {
    /// Starts counting. The work to be measured must use sessions opened after this call.
    pub(super) async fn start(h: &PostgresHarness, tables: &'static [&'static str]) -> Self {
        // Disable autovacuum, because its page accesses would be counted too.
        for table in ["tasks", "claims", "blocked_keys", "queues"] {
            h.edit(&format!("ALTER TABLE outbox_{table} SET (autovacuum_enabled = false)")).await;
        }
        let mut observer = PgConnection::connect(h.url()).await.expect("connect");
        let initial_sessions = count(&mut observer, COUNT_OTHER_SESSIONS).await;
        let mut pages = Self { tables, observer, initial_sessions, counted: 0 };
        pages.take_count().await;
        pages
    }

    /// Waits for the measured sessions to exit, then returns the number of page accesses since the last call.
    pub(super) async fn take_count(&mut self) -> i64 {
        wait_for_statistics(&mut self.observer, COUNT_OTHER_SESSIONS, self.initial_sessions).await;
        let query = sqlx::query_scalar(COUNT_PAGE_ACCESSES).bind(self.tables);
        let counted: i64 = query.fetch_one(&mut self.observer).await.expect("pages");
        counted - std::mem::replace(&mut self.counted, counted)
    }
}

/// Waits until the query `sessions` counts at most `remaining`, and the statistics include the sessions that have exited.
pub(super) async fn wait_for_statistics(observer: &mut PgConnection, sessions: &'static str, remaining: u64) {
    let ended = async {
        while count(observer, sessions).await > remaining {
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(30), ended).await.expect("the measured sessions did not exit");
    if observer.server_version_num().expect("server version") < 150_000 {
        tokio::time::sleep(STATISTICS_FILE_MAX_AGE).await;
    }
}

/// Vacuums `outbox_tasks` until no dead rows remain. This takes several attempts if another session holds an
/// old snapshot, as autovacuum does while it processes the system catalogues.
pub(super) async fn vacuum(db: &mut PgConnection) {
    const CLEAN: &str = "SELECT relallvisible = relpages FROM pg_class WHERE oid = 'outbox_tasks'::regclass";
    let clean = async {
        loop {
            sqlx::raw_sql("VACUUM ANALYZE outbox_tasks").execute(&mut *db).await.expect("vacuum");
            if sqlx::query_scalar(CLEAN).fetch_one(&mut *db).await.expect("visible") {
                return;
            }
        }
    };
    tokio::time::timeout(Duration::from_secs(60), clean).await.expect("vacuum did not remove all dead rows");
}

pub(super) async fn count(observer: &mut PgConnection, sql: &'static str) -> u64 {
    sqlx::query_scalar::<_, i64>(sql).fetch_one(observer).await.expect("count").cast_unsigned()
}
