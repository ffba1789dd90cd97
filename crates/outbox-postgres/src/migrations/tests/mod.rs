//! Tests the migration list, table locking and concurrent index builds against real servers.

mod missing_objects;
mod printed_script;
mod reference;

use std::sync::Arc;
use std::time::Duration;

use outbox_store::StoreError;
use outbox_tests::postgres::{Options, Postgres, psql, shared, until_true};
use sqlx::{AssertSqlSafe, Connection, PgConnection, raw_sql};

use super::infer_applied;
use super::list::{Change, FUNCTIONS, LISTED, MIGRATIONS, Migration, NEWEST, TABLES, WEBHOOK_RELATIONS};
use super::migrator::Migrator;
use super::{migrations_sql, migrations_sql_after, migrations_sql_in_transaction};
use crate::PostgresOptions;
use crate::connection::server::Server;
use crate::sql::Schema;

#[test]
fn listed_migrations_are_in_order_and_named_by_their_version() {
    assert!(LISTED.is_sorted_by(|earlier, later| earlier.version < later.version));
    assert!(LISTED.iter().all(|m| m.version <= NEWEST), "raise NEWEST");
    assert!(MIGRATIONS.iter().all(|m| m.name.starts_with(&format!("{:04}_", m.version))));
}

#[tokio::test]
async fn every_sql_migration_has_a_marker() {
    let versions = MIGRATIONS.iter().filter(|m| matches!(m.change, Change::Sql { .. })).map(|m| m.version);
    let mut database = Database::with(shared(), &MIGRATIONS).await;
    let found = infer_applied::versions(&mut database.connection, &Schema::new("public").unwrap()).await;
    assert_eq!(found.unwrap(), Vec::from_iter(versions));
}

#[tokio::test]
async fn an_upgrade_replaces_only_the_original_default_id() {
    const CUSTOM: &str =
        "alter table outbox_tasks alter id set default '00000000-0000-8000-8000-000000000001'";
    const SCHEMA_ONLY: &str = "delete from outbox_migrations";
    for (changes, version) in
        [(["", ""], "7"), (["", SCHEMA_ONLY], "7"), ([CUSTOM, ""], "8"), ([CUSTOM, SCHEMA_ONLY], "8")]
    {
        let mut database = Database::with(shared(), &MIGRATIONS[..50]).await;
        database.run(&changes.join(";")).await.unwrap();
        database.migrator(60).migrate().await.unwrap();
        database.run(INSERT).await.unwrap();
        let select = sqlx::query_scalar("select substr(id::text, 15, 1) from outbox_tasks");
        let found: String = select.fetch_one(&mut database.connection).await.unwrap();
        assert_eq!(found, version, "{changes:?}");
    }
}

/// Returns the migration that builds `outbox_failed_at`, and the migrations before it.
fn index_step() -> (&'static Migration, &'static [Migration]) {
    let position = MIGRATIONS.iter().rposition(|m| matches!(m.change, Change::ConcurrentIndex(_))).unwrap();
    (&MIGRATIONS[position], &MIGRATIONS[..position])
}

const INSERT: &str = "insert into outbox_tasks (aggregate_type, aggregate_id) select 'Order', '1'";
const INDEX_IS_DONE: &str = "select indisvalid and exists (select from outbox_migrations where name like '%_failed_at') \
                             from pg_index where indexrelid = 'outbox_failed_at'::regclass";
const LOCK_HOLDER: &str =
    "pg_stat_activity join pg_locks using (pid) where datname = current_database() and locktype = 'advisory'";
const IS_WAITING: &str =
    "exists (select from pg_stat_activity where datname = current_database() and wait_event_type = 'Lock')";

struct Database {
    url: String,
    connection: PgConnection,
}

impl Database {
    async fn with(server: &Postgres, migrations: &[Migration]) -> Self {
        let url = server.create_database().await.unwrap();
        let database = Self { connection: PgConnection::connect(&url).await.unwrap(), url };
        database.migrator(60).apply(migrations).await.unwrap();
        database
    }

    fn migrator(&self, timeout_seconds: u64) -> Migrator {
        let server = Server::new(PostgresOptions::from_url(&self.url).unwrap(), None);
        Migrator::new(Arc::new(server), Schema::new("public").unwrap(), Duration::from_secs(timeout_seconds))
    }

    /// Returns a database that lacks only the first index, as after a build that was interrupted early.
    async fn without_index() -> Self {
        let mut database = Self::with(shared(), &MIGRATIONS).await;
        let forget = super::script::forget(index_step().0);
        database.run(&format!("drop index outbox_failed_at; {forget}")).await.unwrap();
        database
    }

    async fn run(&mut self, sql: &str) -> Result<(), sqlx::Error> {
        let sql = Schema::new("public").unwrap().render(sql);
        raw_sql(AssertSqlSafe(sql)).execute(&mut self.connection).await.map(drop)
    }

    async fn until(&mut self, condition: &str) {
        until_true(&mut self.connection, condition).await.unwrap();
    }

    async fn open_producer_transaction(&self) -> PgConnection {
        let mut producer = PgConnection::connect(&self.url).await.unwrap();
        raw_sql(AssertSqlSafe(format!("begin; {INSERT}"))).execute(&mut producer).await.unwrap();
        producer
    }

    /// Runs a migration's SQL and lists the steps that would stall an application: building an index, or
    /// locking a table that is not listed in `locks`.
    async fn violations(&mut self, sql: &str, locks: &[&str]) -> Vec<String> {
        const BEFORE: &str =
            "begin; create temp table before on commit drop as select oid, relfilenode from pg_class";
        const VIOLATIONS: &str = "
            select 'builds ' || relname || ': use Change::ConcurrentIndex, and do not rewrite outbox_tasks'
            from pg_index join pg_class c on c.oid = indexrelid
            where indrelid = 'outbox_tasks'::regclass and relfilenode not in (select relfilenode from before)
            union select 'locks ' || relname || ': declare it in `locks` and TABLES'
            from pg_locks join pg_class c on c.oid = relation join before using (oid)
            where pid = pg_backend_pid() and relnamespace = 'public'::regnamespace and relkind = 'r'
              and mode !~ '^(AccessShare|Row)' and relname <> all($1)
            order by 1";
        self.run(&format!("{BEFORE}; {sql}")).await.unwrap();
        let declared: Vec<&str> = locks
            .iter()
            .copied()
            .filter(|table| TABLES.contains(table) || WEBHOOK_RELATIONS.contains(table))
            .collect();
        let found =
            sqlx::query_scalar(VIOLATIONS).bind(declared).fetch_all(&mut self.connection).await.unwrap();
        self.run("commit").await.unwrap();
        found
    }
}

#[tokio::test]
async fn migrations_declare_their_locks_and_avoid_blocking_index_builds() {
    let mut database = Database::with(shared(), &MIGRATIONS[..1]).await;
    for Migration { name, change, .. } in &MIGRATIONS[1..] {
        match change {
            Change::Sql { sql, locks, .. } => {
                assert_eq!(database.violations(sql, locks).await, [""; 0], "{name}");
            }
            Change::ConcurrentIndex(index) => {
                assert!(index.sql.contains(&format!("index concurrently {} on", index.name)), "{name}");
            }
            Change::Functions => {}
        }
    }
    database.run("set check_function_bodies = off").await.unwrap();
    assert_eq!(database.violations(FUNCTIONS, &[]).await, [""; 0]);

    for (sql, expected) in [
        ("create index plain on outbox_tasks (event_type)", "builds plain"),
        ("alter table outbox_tasks add constraint implied unique (seq)", "builds implied"),
        ("alter table outbox_queues add note text", "locks outbox_queues"),
    ] {
        let found = database.violations(sql, &["outbox_tasks"]).await;
        assert!(found.concat().starts_with(expected), "{sql}: {found:?}");
    }
}

#[tokio::test]
async fn only_the_tables_that_a_migration_needs_are_locked() {
    let narrow = [
        Migration {
            version: 901,
            name: "narrow".into(),
            breaking: false,
            change: Change::Sql {
                sql: "alter table outbox_tries add note text;",
                marker: "column outbox_tries.note",
                locks: &["outbox_tries"],
            },
        },
        Migration::functions(902),
    ];
    let database = Database::with(shared(), &MIGRATIONS).await;
    let _producer = database.open_producer_transaction().await;
    assert_eq!(database.migrator(60).migrate().await.unwrap(), [0; 0]);
    assert_eq!(database.migrator(60).apply(&narrow).await.unwrap(), [901, 902]);
}

#[tokio::test]
async fn a_migration_lock_timeout_names_the_blocking_connection() {
    let mut database = Database::with(shared(), &MIGRATIONS[..1]).await;
    let mut producer = database.open_producer_transaction().await;
    let pid: i32 = sqlx::query_scalar("select pg_backend_pid()").fetch_one(&mut producer).await.unwrap();
    let error = database.migrator(10).migrate().await.unwrap_err();
    assert!(matches!(error, StoreError::Conflict(_)), "{error}");
    assert!(error.to_string().contains(&format!("pid {pid} ")), "{error}");
    database.until("select max(version) = 1 from outbox_migrations").await;
}

#[tokio::test]
async fn autovacuum_yields_to_a_migration() {
    let settings = vec!["autovacuum_naptime=1".to_owned()];
    let server =
        Postgres::start(Options { fsync: false, settings, ..Options::installed().unwrap() }).unwrap();
    let mut database = Database::with(&server, &MIGRATIONS[..1]).await;
    let slow =
        "alter table outbox_tasks set (autovacuum_vacuum_cost_delay = 100, autovacuum_vacuum_cost_limit = 1)";
    database.run(&format!("{slow}; {INSERT} from generate_series(1, 30000)")).await.unwrap();
    database
        .until("exists (select from pg_stat_progress_vacuum where relid = 'outbox_tasks'::regclass)")
        .await;
    database.migrator(60).migrate().await.unwrap();
}

#[tokio::test]
async fn an_index_build_lets_producers_write_and_resumes_after_an_interruption() {
    let mut database = Database::without_index().await;
    let producer = database.open_producer_transaction().await;
    let migrator = database.migrator(60);
    let write_during_the_build = async {
        database.until(IS_WAITING).await;
        database.run(&format!("set lock_timeout = '30s'; {INSERT}")).await.unwrap();
    };
    tokio::select! {
        outcome = migrator.migrate() => panic!("the build did not wait for the producer: {outcome:?}"),
        () = write_during_the_build => {}
    }
    migrator.close().await;
    database.until(&format!("not {IS_WAITING} and not ({INDEX_IS_DONE})")).await;
    producer.close().await.unwrap();

    let (first, second) = tokio::join!(migrator.migrate(), migrator.migrate());
    assert_eq!([first.unwrap(), second.unwrap()].concat(), [index_step().0.version]);
    database.until(INDEX_IS_DONE).await;
}

#[tokio::test]
async fn a_slow_index_build_outlasts_the_statement_timeout() {
    let mut database = Database::without_index().await;
    let producer = database.open_producer_transaction().await;
    let migrator = database.migrator(5);
    let (applied, ()) = tokio::join!(migrator.migrate(), async {
        database.until(IS_WAITING).await;
        tokio::time::sleep(Duration::from_secs(6)).await;
        // The build has reported its blockers. It could deadlock with a query in the transaction that holds the lock.
        database.until(&format!("exists (select from {LOCK_HOLDER} and query like 'set local %')")).await;
        drop(producer);
    });
    assert_eq!(applied.unwrap(), [index_step().0.version]);
}

/// An index build would wait for such a transaction, while the transaction waits for the migration lock.
#[tokio::test]
async fn a_process_keeps_no_transaction_open_while_it_waits_for_the_migration_lock() {
    let mut database = Database::without_index().await;
    let producer = database.open_producer_transaction().await;
    let (building, waiting) = (database.migrator(60), database.migrator(60));
    let (built, waited) = tokio::join!(building.migrate(), async {
        database.until(IS_WAITING).await;
        let is_between_attempts = "exists (select from pg_stat_activity \
            where datname = current_database() and state = 'idle' and query = 'rollback')";
        let release = async {
            database.until(is_between_attempts).await;
            drop(producer);
        };
        tokio::join!(waiting.migrate(), release).0
    });
    assert_eq!((built.unwrap(), waited.unwrap()), (vec![index_step().0.version], vec![]));
}

/// The build would wait for the script's snapshot, while the script waits for the migration lock.
#[tokio::test]
async fn a_script_does_not_wait_for_the_index_build_of_another_process() {
    let mut database = Database::without_index().await;
    let (producer, migrator) = (database.open_producer_transaction().await, database.migrator(60));
    let (built, ()) = tokio::join!(migrator.migrate(), async {
        database.until(IS_WAITING).await;
        database.run(&migrations_sql_in_transaction("public", 0).unwrap()).await.unwrap();
        drop(producer);
    });
    assert_eq!(built.unwrap(), [index_step().0.version]);
}

#[tokio::test]
async fn printed_scripts_build_an_index_in_a_transaction_only_on_a_small_table() {
    let (step, earlier) = index_step();
    let complete = migrations_sql("public").unwrap();
    let mut database = Database::with(shared(), earlier).await;
    database.run(&complete).await.unwrap();
    database.until(INDEX_IS_DONE).await;

    for follows_the_error in [true, false] {
        let mut database = Database::with(shared(), earlier).await;
        let grow = format!(
            "alter table outbox_tasks set (fillfactor = 10); {INSERT} from generate_series(1, 30000)"
        );
        database.run(&grow).await.unwrap();
        let error = database.run(&complete).await.unwrap_err();
        database.run("rollback").await.unwrap();
        let script = match follows_the_error {
            true => {
                let message = error.as_database_error().unwrap().message();
                format!("{}\n{complete}", message.split_once("migrate again: ").expect(message).1)
            }
            false => migrations_sql_after("public", step.version - 1).unwrap(),
        };
        psql(&database.url, &script).unwrap();
        database.until(INDEX_IS_DONE).await;
        assert_eq!(database.migrator(60).migrate().await.unwrap(), [0; 0]);
    }
}
