//! Tests SQLite-specific behaviour: file handling, migrations, concurrent connections and invalid text.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use outbox_sqlite::{
    SqliteOptions, SqliteStore, migrations_sql, migrations_sql_after, migrations_sql_in_transaction,
};
use outbox_store::{
    ClaimLimits, Claimed, Claimer, Payload, QueuePolicy, SchemaState, Settled, Store, StoreError, Verdict,
};
use rusqlite::Connection;
use tempfile::TempDir;

/// Counts the migration files, so that the tests also fail if the crate does not list one of them.
fn latest_version() -> i64 {
    let files = std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/migrations")).expect("migrations");
    files.count().try_into().expect("count")
}

struct Database {
    dir: TempDir,
}

impl Database {
    fn new() -> Self {
        Self { dir: tempfile::tempdir().expect("create a temporary directory") }
    }

    fn path(&self) -> std::path::PathBuf {
        self.dir.path().join("outbox.db")
    }

    fn options(&self) -> SqliteOptions {
        SqliteOptions { create: true, ..SqliteOptions::new(self.path(), "relay") }
    }

    async fn store(&self) -> SqliteStore {
        let store = SqliteStore::open(self.options()).await.expect("open");
        store.migrate().await.expect("migrate");
        store
    }

    /// Opens a separate connection, as an application would.
    fn application(&self) -> Connection {
        Connection::open(self.path()).expect("open")
    }
}

fn insert(conn: &Connection, key: &str, payload: impl rusqlite::ToSql) -> i64 {
    conn.execute(
        "INSERT INTO outbox_tasks (aggregate_type, aggregate_id, payload) VALUES ('T', ?1, ?2)",
        (key, payload),
    )
    .expect("insert");
    conn.last_insert_rowid()
}

async fn claim_batch(claimer: &mut Box<dyn Claimer>) -> Result<Claimed, StoreError> {
    Ok(claimer.claim(ClaimLimits::of(&policy())).await?.claimed)
}

fn policy() -> Arc<QueuePolicy> {
    Arc::new(QueuePolicy::named("default"))
}

async fn unfit(options: SqliteOptions) -> String {
    match SqliteStore::open(options).await.map(drop) {
        Err(StoreError::Unfit(text)) => text,
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn errors_for_unusable_files_suggest_a_fix() {
    let database = Database::new();
    let at = |path: &Path| SqliteOptions::new(path, "relay");
    let missing = unfit(at(&database.path())).await;
    assert!(missing.contains("does not exist") && missing.contains("outbox migrate up"), "{missing}");
    assert!(!database.path().exists(), "opening must not create the file");
    let create = |path: &Path| SqliteOptions { create: true, ..at(path) };
    let no_directory = unfit(create(&database.dir.path().join("no/outbox.db"))).await;
    assert!(no_directory.contains("create the directory"), "{no_directory}");
    let directory = unfit(at(database.dir.path())).await;
    assert!(directory.contains("is a directory"), "{directory}");
    std::fs::write(database.path(), "This is a text file, and a long one, too. ".repeat(100)).expect("write");
    let text = unfit(at(&database.path())).await;
    assert!(text.contains("not a SQLite database") && text.contains("outbox.db"), "{text}");
}

#[tokio::test]
async fn the_error_for_missing_tables_suggests_migrating() {
    let database = Database::new();
    let store = SqliteStore::open(database.options()).await.expect("open");
    let error = claim_batch(&mut store.claimer(policy())).await.expect_err("no tables");
    assert!(matches!(&error, StoreError::Unfit(text) if text.contains("outbox migrate up")), "{error:?}");
}

#[tokio::test]
async fn the_printed_script_fully_migrates_a_database() {
    let database = Database::new();
    database.application().execute_batch(&migrations_sql()).expect("run the script");
    let store = SqliteStore::open(database.options()).await.expect("open");
    let state = store.schema_state().await.expect("state");
    assert!(matches!(state, SchemaState::Current { .. }), "{state:?}");
    assert_eq!(store.migrate().await.expect("migrate"), [0; 0]);
}

/// The script must commit or roll back with the migration tool's own transaction.
#[tokio::test]
async fn the_printed_script_runs_in_the_callers_transaction() {
    let database = Database::new();
    let mut tool = database.application();
    tool.execute_batch("PRAGMA journal_mode = WAL").expect("pragma");
    let store = SqliteStore::open(database.options()).await.expect("open");
    let transaction = tool.transaction().expect("begin");
    transaction.execute_batch(&migrations_sql_in_transaction(0)).expect("run the script");
    transaction.rollback().expect("rollback");
    assert_eq!(store.schema_state().await.expect("state"), SchemaState::Missing);
    let transaction = tool.transaction().expect("begin");
    transaction.execute_batch(&migrations_sql_in_transaction(0)).expect("run the script");
    transaction.commit().expect("commit");
    assert!(matches!(store.schema_state().await.expect("state"), SchemaState::Current { .. }));
}

#[tokio::test]
async fn a_database_that_is_not_wal_is_refused() {
    let database = Database::new();
    let store = database.store().await;
    store.close().await;
    let mode: String = database
        .application()
        .query_row("PRAGMA journal_mode = DELETE", [], |row| row.get(0))
        .expect("pragma");
    assert_eq!(mode, "delete");
    let store = SqliteStore::open(database.options()).await.expect("open");
    let error = store.schema_state().await.expect_err("not WAL");
    assert!(error.to_string().contains("must be WAL"), "{error}");
    store.migrate().await.expect("sets WAL again");
    assert!(matches!(store.schema_state().await.expect("state"), SchemaState::Current { .. }));
}

#[tokio::test]
async fn a_database_with_an_unknown_breaking_migration_is_rejected() {
    let database = Database::new();
    let store = database.store().await;
    let add = "INSERT INTO _outbox_migrations (version, name, breaking) VALUES (?1, 'later', ?2)";
    database.application().execute(add, (98, false)).expect("insert");
    assert_eq!(store.schema_state().await.expect("state"), SchemaState::Current { applied: 98 });
    database.application().execute(add, (99, true)).expect("insert");
    assert_eq!(
        store.schema_state().await.expect("state"),
        SchemaState::Newer { applied: 99, known: latest_version() }
    );
}

#[tokio::test]
async fn invalid_rows_are_rejected_on_insert() {
    let database = Database::new();
    database.store().await;
    let conn = database.application();
    for (columns, values, constraint) in [
        ("id", "'not-a-uuid'", "outbox_id_must_be_a_uuid"),
        ("id", "x'0198a5c4000070008000000000000001'", "outbox_id_must_be_a_uuid"),
        ("payload", "17", "outbox_payload_must_be_text_blob_or_null"),
        ("available_at", "'2026-11-30T12:00:00Z'", "outbox_times_must_be_integer_milliseconds"),
        ("status", "'pending'", "outbox_status_unknown"),
        ("max_retries", "-1", "outbox_counts_must_be_whole_numbers_from_0"),
        ("priority", "40000", "outbox_priority_must_be_a_small_integer"),
    ] {
        let insert = format!(
            "INSERT INTO outbox_tasks (aggregate_type, aggregate_id, {columns}) VALUES ('T', '1', {values})"
        );
        let error = conn.execute(&insert, []).expect_err(&insert);
        assert!(error.to_string().contains(constraint), "{insert}: {error}");
    }
    let one = "INSERT INTO outbox_tasks (id, aggregate_type, aggregate_id) VALUES (?1, 'T', '1')";
    conn.execute(one, ["0198A5C4-0000-7000-8000-00000000000a"]).expect("a mixed-case id is accepted");
    conn.execute(one, ["0198a5c4-0000-7000-8000-00000000000A"])
        .expect_err("ids are compared case-insensitively");
}

/// ORMs use `INSERT OR IGNORE` to skip duplicates. Such an insert must not silently skip invalid rows too.
#[tokio::test]
async fn insert_or_ignore_ignores_duplicates_only() {
    let database = Database::new();
    database.store().await;
    let conn = database.application();
    for (column, value, expected) in [
        ("id", "'0198a5c4000070008000000000000001'", "with its hyphens"),
        ("id", "'0198a5c4-0000-7000-8000-00000000000g'", "with its hyphens"),
        ("id", "x'0198a5c4000070008000000000000001'", "with its hyphens"),
        ("id", "NULL", "leave the column out"),
        ("id", "'00000000-0000-0000-0000-000000000000'", "never set"),
        ("queue", "''", "for the queue \"default\""),
        ("queue", "NULL", "for the queue \"default\""),
        ("aggregate_id", "NULL", "aggregate_id is missing, NULL"),
        ("aggregate_type", "x'41'", "write both as text"),
        ("event_type", "x'41'", "event_type is bytes"),
        ("headers", "x'7b7d'", "headers, content_type or destination is bytes"),
        ("payload", "1.5", "write JSON as text"),
        ("available_at", "'2026-11-30T12:00:00Z'", "milliseconds since 1970"),
        ("available_at", "1796040000000.25", "milliseconds since 1970"),
        ("created_at", "'2026-11-30 12:00:00'", "leave both columns out"),
        ("updated_at", "NULL", "leave both columns out"),
        ("max_retries", "-1", "write 0 or more"),
        ("max_retries", "'many'", "write 0 or more"),
        ("priority", "NULL", "leave the column out"),
        ("retry_count", "NULL", "leave both columns out"),
        ("status", "NULL", "leave the column out"),
        ("status", "'new'", "leave the column out"),
    ] {
        let mut columns = vec![("aggregate_type", "'T'"), ("aggregate_id", "'1'")];
        columns.retain(|(name, _)| *name != column);
        columns.push((column, value));
        let (names, values): (Vec<_>, Vec<_>) = columns.into_iter().unzip();
        let (names, values) = (names.join(", "), values.join(", "));
        let insert = format!("INSERT OR IGNORE INTO outbox_tasks ({names}) VALUES ({values})");
        let error = conn.execute(&insert, []).expect_err(&insert).to_string();
        assert!(error.contains(column) && error.contains(expected), "{insert}: {error}");
    }
    let insert = "INSERT OR IGNORE INTO outbox_tasks (id, aggregate_type, aggregate_id, event_type, headers, payload) \
                  VALUES ('0198a5c4-0000-7000-8000-00000000000a', 'T', 1, '', '', NULL)";
    assert_eq!(conn.execute(insert, []).expect("insert a valid row"), 1);
    assert_eq!(conn.execute(insert, []).expect("ignore a duplicate"), 0);
}

/// Migrates a database that the first release created. One of its rows would be rejected by the current
/// schema.
#[tokio::test]
async fn older_tables_are_migrated_with_their_rows() {
    let database = Database::new();
    let conn = database.application();
    let later = migrations_sql_after(1);
    let later = later.trim_start_matches("BEGIN IMMEDIATE;").trim_end().trim_end_matches("COMMIT;");
    let first = migrations_sql().replace(later, "");
    conn.execute_batch(&first).expect("the first migration");
    let old = "INSERT INTO outbox_tasks (id, aggregate_type, aggregate_id) VALUES (?1, 'T', '1')";
    conn.execute(old, [uuid::Uuid::nil().to_string()]).expect("the first schema accepts the nil UUID");
    let store = SqliteStore::open(database.options()).await.expect("open");
    assert_eq!(
        store.schema_state().await.expect("state"),
        SchemaState::Behind { applied: 1, needed: latest_version() }
    );
    assert_eq!(store.migrate().await.expect("migrate"), Vec::from_iter(2..=latest_version()));
    conn.execute(old, [uuid::Uuid::nil().to_string()]).expect_err("the current schema rejects the nil UUID");
    let Claimed::Rows(claim) = claim_batch(&mut store.claimer(policy())).await.expect("claim") else {
        panic!("no rows")
    };
    assert!(claim.events[0].id.is_nil());
    let published = Verdict::Published { receipt: None };
    assert_eq!(store.settle(&policy(), &claim, &[published], 0).await.expect("settle"), Settled::Done);
}

/// If the store kept running after its file was replaced, it would corrupt the replacement file and never see
/// the events in it.
#[tokio::test]
async fn the_store_stops_when_its_file_is_replaced_or_deleted() {
    type Change = fn(&Database);
    let wal = |database: &Database| database.dir.path().join("outbox.db-wal");
    let changes: [(Change, &str); 4] = [
        (
            |database| std::fs::remove_file(database.path()).expect("remove"),
            "outbox.db was renamed or deleted",
        ),
        (
            |database| {
                let backup = database.dir.path().join("backup.db");
                std::fs::copy(database.path(), &backup).expect("copy");
                std::fs::rename(backup, database.path()).expect("rename");
            },
            "outbox.db was replaced",
        ),
        (
            |database| std::fs::remove_file(database.dir.path().join("outbox.db-wal")).expect("remove"),
            "outbox.db-wal was removed",
        ),
        (|_| (), ""),
    ];
    for (change, expected) in changes {
        let database = Database::new();
        drop(database.store().await);
        let store = SqliteStore::open(database.options()).await.expect("open");
        insert(&database.application(), "1", "{}");
        store.in_place().expect("the file has not been replaced");
        change(&database);
        if expected.is_empty() {
            store.checkpoint().await.expect("checkpoint");
            store.in_place().expect("a checkpoint does not replace the files");
            store.close().await;
            assert!(!wal(&database).exists(), "closing the last connection deletes the WAL");
            continue;
        }
        let before = std::fs::read(database.path()).ok();
        for error in [
            store.in_place().expect_err(expected),
            store.checkpoint().await.expect_err(expected),
            claim_batch(&mut store.claimer(policy())).await.expect_err(expected),
        ] {
            let unfit = matches!(error, StoreError::Unfit(_));
            assert!(unfit && error.to_string().contains(expected), "{expected}: {error}");
        }
        store.close().await;
        assert!(std::fs::read(database.path()).ok() == before, "{expected}: the file was written to");
    }
}

#[tokio::test]
async fn exclusive_locking_mode_is_reported() {
    let database = Database::new();
    drop(database.store().await);
    let conn = database.application();
    conn.execute_batch("PRAGMA locking_mode = EXCLUSIVE").expect("pragma");
    insert(&conn, "1", "{}");
    let options = SqliteOptions { busy_timeout: Duration::from_millis(20), ..database.options() };
    let error = SqliteStore::open(options).await.map(drop).expect_err("locked").to_string();
    assert!(error.contains("outbox.db") && error.contains("locking_mode = EXCLUSIVE"), "{error}");
}

/// Returns whether this process holds a lock on the file. Other processes rely on that lock to detect that
/// the database is open. `F_GETLK` reports only the locks of other processes, so a child process has to ask.
#[cfg(target_os = "linux")]
fn is_locked(path: &Path) -> bool {
    const PRINT_LOCK_HOLDER: &str = "import fcntl, struct, sys
whole_file = struct.pack('hhqqi4x', fcntl.F_WRLCK, 0, 0, 0, 0)
print(struct.unpack('hhqqi4x', fcntl.fcntl(open(sys.argv[1]), fcntl.F_GETLK, whole_file))[4], end='')";
    let output = std::process::Command::new("python3").args(["-c", PRINT_LOCK_HOLDER]).arg(path).output();
    let output = output.expect("run python3");
    assert!(output.status.success(), "{output:?}");
    output.stdout == std::process::id().to_string().as_bytes()
}

/// The store must keep its lock on the database file. Otherwise an application that closes the database would
/// assume that it was the last user, and delete the WAL.
#[cfg(target_os = "linux")]
#[tokio::test]
async fn the_file_stays_locked() {
    let database = Database::new();
    drop(database.store().await);
    assert!(!is_locked(&database.path()), "a closed file is not locked");
    let store = SqliteStore::open(database.options()).await.expect("open");
    assert!(is_locked(&database.path()));
    for _ in 0..3 {
        insert(&database.application(), "1", "{}");
        store.checkpoint().await.expect("checkpoint");
        assert!(is_locked(&database.path()), "the lock survives a checkpoint");
    }
}

#[tokio::test]
async fn text_payloads_are_preserved_and_only_valid_json_is_marked_as_json() {
    let database = Database::new();
    let store = database.store().await;
    let conn = database.application();
    let raw = |hex: &str| {
        let insert = format!(
            "INSERT INTO outbox_tasks (aggregate_type, aggregate_id, payload)
             VALUES ('T', CAST(x'6b00ff' AS TEXT), CAST(x'{hex}' AS TEXT))"
        );
        conn.execute(&insert, []).expect("insert");
    };
    insert(&conn, "json", "{\"a\" : 1.0}\n");
    insert(&conn, "text", "{\"a\" : ");
    insert(&conn, "blob", b"{}".as_slice());
    insert(&conn, "none", rusqlite::types::Null);
    raw("22ff22");
    raw("610062");
    let Claimed::Rows(claim) = claim_batch(&mut store.claimer(policy())).await.expect("claim") else {
        panic!("no rows")
    };
    let payloads: Vec<_> = claim.events.iter().map(|event| event.payload.clone()).collect();
    let bytes = |text: &'static [u8]| bytes::Bytes::from_static(text);
    let expected = [
        Payload::Json(bytes(b"{\"a\" : 1.0}\n")),
        Payload::Text(bytes(b"{\"a\" : ")),
        Payload::Binary(bytes(b"{}")),
        Payload::Tombstone,
        Payload::Text(bytes(b"\"\xff\"")),
        Payload::Text(bytes(b"a\0b")),
    ];
    assert_eq!(payloads, expected);
    // A key that is not UTF-8 can be blocked and unblocked like any other.
    let retry = Verdict::Retry { after: Duration::ZERO, error: "no".to_owned() };
    let verdicts: Vec<_> =
        (0..6).map(|n| if n < 4 { Verdict::Published { receipt: None } } else { retry.clone() }).collect();
    store.settle(&policy(), &claim, &verdicts, 0).await.expect("settle");
    let published = Verdict::Published { receipt: None };
    let mut claimer = store.claimer(policy());
    for seq in [5, 6] {
        let claim = loop {
            match claim_batch(&mut claimer).await.expect("claim") {
                Claimed::Rows(claim) => break claim,
                Claimed::Busy | Claimed::Empty { .. } => tokio::task::yield_now().await,
                other => panic!("{other:?}"),
            }
        };
        assert_eq!(claim.events.iter().map(|event| event.seq).collect::<Vec<_>>(), [seq]);
        store.settle(&policy(), &claim, std::slice::from_ref(&published), 0).await.expect("settle");
    }
}

#[tokio::test]
async fn an_idle_claimer_wakes_on_application_commits_but_not_on_settles() {
    let database = Database::new();
    let store = Arc::new(database.store().await);
    let conn = database.application();
    insert(&conn, "1", "{}");
    let mut claimer = store.claimer(policy());
    let Claimed::Rows(claim) = claim_batch(&mut claimer).await.expect("claim") else { panic!("no rows") };
    store.settle(&policy(), &claim, &[Verdict::Published { receipt: None }], 0).await.expect("settle");
    assert!(matches!(claim_batch(&mut claimer).await.expect("claim"), Claimed::Empty { next_due: None }));
    let at_most = Duration::from_millis(50);
    let started = std::time::Instant::now();
    claimer.wait(at_most).await;
    assert!(started.elapsed() >= at_most, "the wait ended early without a commit");

    let (sender, receiver) = tokio::sync::oneshot::channel();
    let waiting = tokio::spawn(async move {
        sender.send(()).expect("the receiver is alive");
        claimer.wait(Duration::from_secs(3600)).await;
        claim_batch(&mut claimer).await
    });
    receiver.await.expect("started");
    insert(&conn, "2", "{}");
    assert!(matches!(waiting.await.expect("wait").expect("claim"), Claimed::Rows(_)));
}

#[tokio::test]
async fn a_claimer_waiting_for_rows_in_flight_wakes_when_they_are_settled() {
    let database = Database::new();
    let store = database.store().await;
    insert(&database.application(), "1", "{}");
    let (mut first, mut second) = (store.claimer(policy()), store.claimer(policy()));
    let Claimed::Rows(claim) = claim_batch(&mut first).await.expect("claim") else { panic!("no rows") };
    assert!(matches!(claim_batch(&mut second).await.expect("claim"), Claimed::Held));
    let settle = async {
        store.settle(&policy(), &claim, &[Verdict::Published { receipt: None }], 0).await.expect("settle");
    };
    tokio::join!(second.wait(Duration::from_secs(3600)), settle);
}

#[tokio::test]
async fn a_claimer_waiting_for_rows_in_flight_wakes_when_a_row_becomes_due() {
    let database = Database::new();
    let store = database.store().await;
    let conn = database.application();
    insert(&conn, "1", "{}");
    let later = "INSERT INTO outbox_tasks (aggregate_type, aggregate_id, available_at)
        VALUES ('T', '2', CAST((julianday('now') - 2440587.5) * 86400000 AS INTEGER) + 300)";
    conn.execute(later, []).expect("insert");
    let mut claimer = store.claimer(policy());
    let Claimed::Rows(first) = claim_batch(&mut claimer).await.expect("claim") else { panic!("no rows") };
    assert!(matches!(claim_batch(&mut claimer).await.expect("claim"), Claimed::Held));
    claimer.wait(Duration::from_secs(3600)).await;
    let Claimed::Rows(second) = claim_batch(&mut claimer).await.expect("claim") else { panic!("no rows") };
    assert_eq!((first.events[0].seq, second.events[0].seq), (1, 2));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_held_write_lock_is_reported_after_the_busy_timeout() {
    let database = Database::new();
    drop(database.store().await);
    let options = SqliteOptions { busy_timeout: Duration::from_millis(20), ..database.options() };
    let store = SqliteStore::open(options).await.expect("open");
    let conn = database.application();
    conn.execute_batch("BEGIN IMMEDIATE").expect("begin");
    insert(&conn, "1", "{}");
    let error = claim_batch(&mut store.claimer(policy())).await.expect_err("locked");
    assert!(matches!(&error, StoreError::Conflict(_)), "{error:?}");
    assert!(error.to_string().contains("store.sqlite.busy_timeout"), "{error}");
    assert!(!store.stats().await.expect("readers do not wait").is_empty());
    let operate = store.admin();
    assert!(operate.sessions().await.expect("sessions").iter().any(|session| session.locks_table));

    let patient = SqliteStore::open(database.options()).await.expect("open");
    let mut claimer = patient.claimer(policy());
    let claiming = tokio::spawn(async move { claim_batch(&mut claimer).await });
    conn.execute_batch("COMMIT").expect("commit");
    assert!(matches!(claiming.await.expect("claim").expect("claim"), Claimed::Rows(_)));
    assert_eq!(operate.sessions().await.expect("sessions"), []);
}

#[tokio::test]
async fn a_cancelled_call_leaves_no_transaction_open() {
    let database = Database::new();
    let store = database.store().await;
    let conn = database.application();
    for n in 0..100 {
        insert(&conn, &n.to_string(), "{}");
    }
    let mut claimer = store.claimer(policy());
    for polls in 0..20 {
        let mut claim = Box::pin(claim_batch(&mut claimer));
        for _ in 0..polls {
            if futures_util::poll!(&mut claim).is_ready() {
                break;
            }
        }
        drop(claim);
        // The application can write as soon as the store is idle again.
        store.register_queues(&["default"]).await.expect("the write connection should be available");
        insert(&conn, "more", "{}");
    }
}

#[tokio::test]
async fn parked_rows_are_claimed_when_a_queue_becomes_unordered() {
    let database = Database::new();
    let store = database.store().await;
    let conn = database.application();
    insert(&conn, "1", "{}");
    insert(&conn, "1", "{}");
    let mut ordered = store.claimer(Arc::new(QueuePolicy { batch: 1, ..QueuePolicy::named("default") }));
    let Claimed::Rows(claim) = claim_batch(&mut ordered).await.expect("claim") else { panic!("no rows") };
    let retry = Verdict::Retry { after: Duration::from_secs(3600), error: "no".to_owned() };
    store.settle(&policy(), &claim, &[retry], 0).await.expect("settle");
    assert!(
        matches!(claim_batch(&mut ordered).await.expect("claim"), Claimed::Busy),
        "the follower is parked"
    );
    let unordered = QueuePolicy { ordering: outbox_store::Ordering::None, ..QueuePolicy::named("default") };
    let Claimed::Rows(claim) = claim_batch(&mut store.claimer(Arc::new(unordered))).await.expect("claim")
    else {
        panic!("no rows")
    };
    assert_eq!(claim.events.iter().map(|event| event.seq).collect::<Vec<_>>(), [2]);
    let blocks: i64 =
        conn.query_row("SELECT count(*) FROM outbox_blocked_keys", [], |row| row.get(0)).expect("count");
    assert_eq!(blocks, 0);
}

/// Returns how many frames the WAL has, and how many of them are checkpointed.
fn wal_frames(conn: &Connection) -> (i64, i64) {
    conn.query_row("PRAGMA wal_checkpoint(NOOP)", [], |row| Ok((row.get(1)?, row.get(2)?))).expect("read")
}

/// Creates a database with an empty WAL. The application's connection runs no automatic checkpoints, so after a
/// commit it also stands for an application that is about to start one.
async fn store_and_application(database: &Database, page_size: u32) -> (SqliteStore, Connection) {
    let conn = database.application();
    conn.pragma_update(None, "page_size", page_size).expect("set the page size");
    conn.execute_batch("PRAGMA wal_autocheckpoint = 0; CREATE TABLE filler (bytes)").expect("create");
    let store = database.store().await;
    conn.execute_batch("SELECT * FROM filler; PRAGMA wal_checkpoint(TRUNCATE)").expect("checkpoint");
    (store, conn)
}

fn write_pages(conn: &Connection, pages: u32) {
    conn.execute("INSERT INTO filler SELECT zeroblob(?1 * page_size) FROM pragma_page_size", [pages])
        .expect("write");
}

#[tokio::test]
async fn commits_leave_the_checkpoint_to_the_application_until_the_wal_has_3000_pages() {
    for page_size in [512, 8192] {
        let database = Database::new();
        let (store, conn) = store_and_application(&database, page_size).await;
        write_pages(&conn, 2800);
        store.register_queues(&["first"]).await.expect("write");
        let command = database.store().await;
        command.register_queues(&["second"]).await.expect("write");
        command.close().await;
        assert!(matches!(wal_frames(&conn), (2800.., 0)), "neither a commit nor a close checkpoints");

        write_pages(&conn, 200);
        store.register_queues(&["third"]).await.expect("write");
        store.register_queues(&["fourth"]).await.expect("write");
        assert!(matches!(wal_frames(&conn), (1..100, 0)), "one commit checkpoints, and the next resets");
    }
}

#[tokio::test]
async fn two_relays_bound_the_wal_of_an_idle_application_once_its_reader_ends() {
    let database = Database::new();
    let (first, conn) = store_and_application(&database, 512).await;
    let stores = [first, database.store().await];
    conn.execute_batch(
        "CREATE TRIGGER fill AFTER INSERT ON outbox_queues
         BEGIN INSERT INTO filler VALUES (zeroblob(400 * 512)); END",
    )
    .expect("make each of the stores' commits write about 400 pages");
    let frames_after = async |commit: usize| {
        stores[commit % 2].register_queues(&[&format!("queue-{commit}")]).await.expect("write");
        wal_frames(&conn).0
    };
    let reader = database.application();
    reader.execute_batch("BEGIN; SELECT count(*) FROM filler").expect("read");
    for commit in 0..10 {
        frames_after(commit).await;
    }
    reader.execute_batch("COMMIT").expect("commit");
    assert!(frames_after(10).await > 4000, "the reader has prevented a reset");
    for commit in 11..30 {
        assert!(frames_after(commit).await < 3500);
    }
}

#[tokio::test(start_paused = true)]
async fn a_timed_checkpoint_lets_the_application_go_first_but_is_never_skipped() {
    let database = Database::new();
    let (store, conn) = store_and_application(&database, 4096).await;
    let completes_within = async |millis| {
        let done = tokio::time::timeout(Duration::from_millis(millis), store.checkpoint()).await;
        let (frames, checkpointed) = wal_frames(&conn);
        assert_eq!(checkpointed, if done.is_ok() { frames } else { 0 });
        done.is_ok()
    };
    write_pages(&conn, 1000);
    assert!(!completes_within(950).await, "the application's checkpoint is due");
    conn.execute_batch("PRAGMA wal_checkpoint").expect("checkpoint");
    assert!(completes_within(50).await, "the application has run its checkpoint");
    insert(&conn, "1", "{}");
    assert!(completes_within(50).await, "a single event is copied, although the file is still large");
    write_pages(&conn, 1000);
    assert!(completes_within(1050).await, "the application runs no checkpoints");
}

#[tokio::test]
async fn a_large_wal_is_truncated_once_no_other_connection_uses_it() {
    // Large enough to be truncated in two steps.
    const LARGE: u64 = 50 << 20;
    let database = Database::new();
    let _creator = database.store().await;
    // SQLite puts the WAL next to the target of a symbolic link.
    let link = database.dir.path().join("link.db");
    std::os::unix::fs::symlink(database.path(), &link).expect("create a symbolic link");
    let options =
        SqliteOptions { busy_timeout: Duration::from_secs(60), ..SqliteOptions::new(link, "relay") };
    let store = SqliteStore::open(options).await.expect("open");
    let wal_bytes = async || {
        let done = tokio::time::timeout(Duration::from_secs(20), store.checkpoint()).await;
        done.expect("a checkpoint never waits for a lock").expect("checkpoint").expect("supported").wal_bytes
    };
    let (reader, writer) = (database.application(), database.application());
    let begin_reading = || reader.execute_batch("BEGIN; SELECT count(*) FROM outbox_tasks").expect("read");

    writer.pragma_update(None, "user_version", -7).expect("set the version");
    begin_reading();
    writer.execute_batch(&format!("CREATE TABLE filler AS SELECT zeroblob({LARGE})")).expect("write");
    assert!(wal_bytes().await > LARGE, "the reader needs the old pages");

    reader.execute_batch("COMMIT").expect("commit");
    begin_reading();
    assert!(wal_bytes().await > LARGE, "the reader uses the WAL, although it can be checkpointed");

    reader.execute_batch("COMMIT").expect("commit");
    writer.execute_batch("BEGIN IMMEDIATE").expect("begin");
    assert!(wal_bytes().await > LARGE, "the application holds the write lock");

    writer.execute_batch("COMMIT").expect("commit");
    assert_eq!(wal_bytes().await, 0);
    assert_eq!(writer.pragma_query_value(None, "user_version", |row| row.get(0)), Ok(-7));
    insert(&writer, "k", "{}");
    assert!(wal_bytes().await > 0, "a small WAL is kept");
    assert!(matches!(claim_batch(&mut store.claimer(policy())).await, Ok(Claimed::Rows(_))));
}

#[tokio::test]
async fn a_migration_waits_while_another_process_prepares_the_new_file() {
    let database = Database::new();
    let options = SqliteOptions { busy_timeout: Duration::from_mins(2), ..database.options() };
    let store = SqliteStore::open(options).await.expect("open");
    let other = database.application();
    other.execute_batch("BEGIN EXCLUSIVE").expect("lock");
    let mut migration = std::pin::pin!(store.migrate());
    assert!(tokio::time::timeout(Duration::from_millis(200), &mut migration).await.is_err());
    other.execute_batch("COMMIT").expect("unlock");
    migration.await.expect("migrate");
}
