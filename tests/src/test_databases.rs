//! Drops a test's PostgreSQL databases when the test ends.
//!
//! Each test runs on a thread of its own, so a thread-local list outlives everything that the test has started. A guard
//! would instead have to be passed along with every URL and connection.

use std::cell::RefCell;
use std::path::{Path, PathBuf};
use std::thread;

use sqlx::{AssertSqlSafe, Connection, PgConnection};

thread_local! {
    static DATABASES: RefCell<Vec<TestDatabase>> = const { RefCell::new(Vec::new()) };
}

struct TestDatabase {
    server_directory: PathBuf,
    admin_url: String,
    name: String,
}

pub(crate) fn drop_when_test_ends(server_directory: &Path, admin_url: String, name: String) {
    let is_runtime_thread = thread::current().name().is_some_and(|name| name.starts_with("tokio-"));
    assert!(
        !is_runtime_thread,
        "create a database in the test's own task, because a runtime's thread can end before the test"
    );
    let database = TestDatabase { server_directory: server_directory.to_owned(), admin_url, name };
    DATABASES.with_borrow_mut(|databases| databases.push(database));
}

impl TestDatabase {
    #[tokio::main(flavor = "current_thread")]
    async fn drop_on_server(&self) -> sqlx::Result<()> {
        let mut admin = PgConnection::connect(&self.admin_url).await?;
        let statement = format!("DROP DATABASE IF EXISTS {} WITH (FORCE)", self.name);
        sqlx::raw_sql(AssertSqlSafe(statement)).execute(&mut admin).await?;
        admin.close().await
    }
}

impl Drop for TestDatabase {
    #[allow(
        clippy::print_stderr,
        reason = "the test has already ended, and a panic would abort all other tests"
    )]
    fn drop(&mut self) {
        // A server that the test started itself is already gone.
        if !self.server_directory.exists() {
            return;
        }
        // Tokio needs thread-local variables, which this thread may already have destroyed.
        if let Ok(Err(error)) = thread::scope(|scope| scope.spawn(|| self.drop_on_server()).join()) {
            eprintln!("cannot drop the test database {}: {error}", self.name);
        }
    }
}
