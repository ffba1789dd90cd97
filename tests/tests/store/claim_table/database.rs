//! A database that counts the work of its store: page accesses on PostgreSQL, and virtual machine steps on SQLite.
//! Unlike time, neither depends on the machine's load.

use std::collections::HashMap;
use std::ffi::{CStr, c_char, c_int, c_void};
use std::path::PathBuf;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, LazyLock, Mutex};

use outbox_postgres::{PostgresOptions, PostgresStore};
use outbox_store::Store;
use outbox_tests::contract::Harness;
use outbox_tests::fixture;
use outbox_tests::harness::{PostgresHarness, SqlHarness, SqliteHarness};
use outbox_tests::postgres::{Options, Postgres};
use rusqlite::ffi;
use sqlx::{Connection, PgConnection, PgPool, PgTransaction};

use crate::jobs::worker::HOUR;
use crate::pages::{count, wait_for_statistics};

/// PostgreSQL would compress a longer value in an index.
const LONG_NAME: usize = 450;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Engine {
    Postgres,
    Sqlite,
}

pub(crate) struct Database {
    pub(crate) h: Box<dyn SqlHarness>,
    pub(crate) store: Arc<dyn Store>,
    /// With long names, few entries fit into an index page, so that even a short scan shows in the number of pages.
    pub(super) queue_name_length: usize,
    counter: Counter,
}

enum Counter {
    Postgres { url: String },
    Sqlite(&'static AtomicU64),
}

impl Database {
    pub(crate) async fn new(engine: Engine) -> Self {
        match engine {
            Engine::Postgres => Self::postgres().await,
            Engine::Sqlite => Self::sqlite().await,
        }
    }

    async fn postgres() -> Self {
        // Another test's transaction, even the one that drops its database, would make claims rescan rows.
        let settings = ["autovacuum=off", "shared_preload_libraries=pg_stat_statements"].map(str::to_owned);
        let installed = Options::installed().expect("cannot find PostgreSQL");
        let server = Postgres::start(Options { fsync: false, settings: settings.into(), ..installed });
        let h = PostgresHarness::new(Box::leak(Box::new(server.expect("start")))).await;
        h.sql("CREATE EXTENSION pg_stat_statements").await;
        let mut options = PostgresOptions::from_url(h.url()).expect("url");
        options.safety_scan = HOUR;
        let store = Arc::new(PostgresStore::connect(options).await.expect("connect"));
        let counter = Counter::Postgres { url: h.url().to_owned() };
        Self { h: Box::new(h), store, queue_name_length: LONG_NAME, counter }
    }

    async fn sqlite() -> Self {
        let h = SqliteHarness::new().await;
        let steps = count_steps(h.path().canonicalize().expect("path"));
        Self { store: h.store().await, h: Box::new(h), queue_name_length: 0, counter: Counter::Sqlite(steps) }
    }

    /// Returns the URL of a PostgreSQL database.
    pub(super) fn url(&self) -> Option<&str> {
        match &self.counter {
            Counter::Postgres { url } => Some(url),
            Counter::Sqlite(_) => None,
        }
    }

    /// Returns SQL expressions for the `available_at` of a row that is due tomorrow, and of a parked row.
    pub(super) fn tomorrow_and_infinity(&self) -> (&'static str, &'static str) {
        match self.counter {
            Counter::Postgres { .. } => ("now() + interval '1 day'", "'infinity'::timestamptz"),
            Counter::Sqlite(_) => ("(unixepoch() + 86400) * 1000", "9223372036854775807"),
        }
    }

    pub(super) fn keeping_infinity(&self, insert: &str) -> String {
        match self.counter {
            Counter::Postgres { .. } => fixture::Engine::Postgres.keeping_infinity(insert),
            Counter::Sqlite(_) => fixture::Engine::Sqlite.keeping_infinity(insert),
        }
    }

    /// Deletes all rows, and leaves no dead ones.
    pub(super) async fn clear(&self) {
        match self.counter {
            Counter::Postgres { .. } => {
                self.h.sql("TRUNCATE outbox_tasks, outbox_claims, outbox_blocked_keys, outbox_limits, outbox_ages").await;
            }
            Counter::Sqlite(_) => self.h.clear().await,
        }
    }

    /// Removes PostgreSQL's dead rows, which a new claimer would read once.
    pub(super) async fn vacuum(&self) {
        if self.url().is_some() {
            self.h.sql("VACUUM (INDEX_CLEANUP ON) outbox_tasks, outbox_blocked_keys").await;
        }
    }

    /// Starts a PostgreSQL transaction that keeps all rows that are deleted from now on visible.
    pub(super) async fn open_snapshot(&self) -> PgTransaction<'static> {
        let pool = PgPool::connect(self.url().expect("url")).await.expect("connect");
        pool.begin_with("BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1").await.expect("begin")
    }

    /// Runs `operation`, and asserts that PostgreSQL needs only the claims of a few events and of one job for it.
    pub(super) async fn without_other_claims<T>(&self, operation: impl Future<Output = T>) -> T {
        let calls = r"SELECT sum(calls)::text FROM pg_stat_statements WHERE query ~ '\.outbox_(claim_v4|take_jobs_v1)\('";
        let before = self.h.texts(calls).await;
        let result = operation.await;
        assert_eq!(self.h.texts(calls).await, before, "a shortcut has declined");
        result
    }

    /// Runs `operation`, and returns its result and the work that it has caused.
    pub(crate) async fn measure<T>(&self, operation: impl Future<Output = T>) -> (T, u64) {
        let before = self.work_so_far().await;
        let result = operation.await;
        (result, self.work_so_far().await - before)
    }

    /// Runs `operation` on a store of its own. Returns the ready rows that PostgreSQL has read, or SQLite's steps, and how
    /// much one row of a plain scan adds to that. Page accesses hardly grow if a claim reads the same rows again.
    pub(super) async fn measure_reads(&self, operation: impl AsyncFnOnce(Arc<dyn Store>)) -> (u64, u64) {
        const STEPS_PER_ROW: u64 = 20;
        let Some(url) = self.url() else {
            return (self.measure(operation(Arc::clone(&self.store))).await.1, STEPS_PER_ROW);
        };
        let mut options =
            PostgresOptions::from_url(&format!("{url}?application_name=measured")).expect("url");
        options.safety_scan = HOUR;
        let store = Arc::new(PostgresStore::connect(options).await.expect("connect"));
        let rows = "SELECT idx_tup_read FROM pg_stat_user_indexes WHERE indexrelname = 'outbox_ready'";
        let sessions = "SELECT count(*) FROM pg_stat_activity WHERE application_name = 'measured'";
        let mut observer = PgConnection::connect(url).await.expect("connect");
        let before = count(&mut observer, rows).await;
        operation(store.clone()).await;
        // A session reports its last reads when it ends.
        store.close().await;
        wait_for_statistics(&mut observer, sessions, 0).await;
        (count(&mut observer, rows).await - before, 1)
    }

    async fn work_so_far(&self) -> u64 {
        match self.counter {
            Counter::Postgres { .. } => {
                let pages =
                    "SELECT sum(shared_blks_hit + shared_blks_read)::text FROM pg_stat_statements(false)";
                self.h.texts(pages).await[0].parse().expect("pages")
            }
            Counter::Sqlite(steps) => steps.load(Ordering::Relaxed),
        }
    }
}

static STEP_COUNTERS: LazyLock<Mutex<HashMap<PathBuf, &'static AtomicU64>>> = LazyLock::new(Default::default);

/// Counts the steps of all connections to `file` that this process opens from now on.
#[allow(unsafe_code, reason = "a store's connections can be reached only through SQLite's C interface")]
fn count_steps(file: PathBuf) -> &'static AtomicU64 {
    unsafe extern "C" fn on_step(steps: *mut c_void) -> c_int {
        // SAFETY: `on_open` passes a leaked counter.
        unsafe { &*steps.cast::<AtomicU64>() }.fetch_add(1, Ordering::Relaxed);
        0
    }
    unsafe extern "C" fn on_open(
        db: *mut ffi::sqlite3,
        _: *mut *mut c_char,
        _: *const ffi::sqlite3_api_routines,
    ) -> c_int {
        // SAFETY: SQLite passes an open connection. Its main database has a file name, which may be empty.
        let file = unsafe { CStr::from_ptr(ffi::sqlite3_db_filename(db, c"main".as_ptr())) };
        let counters = STEP_COUNTERS.lock().expect("counters");
        if let Some(&steps) = counters.get(&PathBuf::from(&*file.to_string_lossy())) {
            // SAFETY: the counter outlives the connection.
            unsafe {
                ffi::sqlite3_progress_handler(
                    db,
                    1,
                    Some(on_step),
                    std::ptr::from_ref(steps).cast_mut().cast(),
                );
            }
        }
        ffi::SQLITE_OK
    }
    let steps = Box::leak(Box::default());
    STEP_COUNTERS.lock().expect("counters").insert(file, steps);
    // SAFETY: `on_open` has the signature of an extension, and registering it again has no effect.
    unsafe { ffi::sqlite3_auto_extension(Some(on_open)) };
    steps
}
