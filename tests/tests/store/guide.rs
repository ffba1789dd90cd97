//! Runs the examples in `examples/writers/rust`, and the SQL in the pages for producers and consumers.

use outbox_schema::{Enqueued, Outbox, id_for_key};
use outbox_tests::postgres::shared;
use processed_events::{Engine, ProcessedEvents, SeqGuard};
use sqlx::{AssertSqlSafe, Connection};

use crate::enqueue::{Database, database};

#[path = "../../../examples/writers/rust/short.rs"]
mod short;
#[path = "../../../examples/writers/rust/rusqlite.rs"]
mod with_rusqlite;
#[path = "../../../examples/writers/rust/sqlx.rs"]
mod with_sqlx;
#[path = "../../../examples/writers/rust/tokio_postgres.rs"]
mod with_tokio_postgres;

const ORDERS: &str = include_str!("../../../examples/writers/orders.sql");
const CREATED_KEY: &str = "shop:order:101:created";
pub(crate) const CONSUMER_GUIDE: &str = include_str!("../../../docs/consuming.md");

/// Returns the SQL code blocks of a Markdown page, in order.
pub(crate) fn sql_blocks(page: &str) -> impl Iterator<Item = &str> {
    page.split("```sql\n").skip(1).filter_map(|rest| Some(rest.split_once("```")?.0))
}

/// Returns the consumer guide's SQL blocks for `engine`. A block that names no engine applies to both.
fn consumer_blocks(engine: Engine) -> impl Iterator<Item = &'static str> {
    let other_engine = match engine {
        Engine::Postgres => "-- SQLite",
        Engine::Sqlite => "-- PostgreSQL",
    };
    sql_blocks(CONSUMER_GUIDE)
        .filter(move |block| !block.starts_with(other_engine) && !block.starts_with("-- MySQL"))
}

async fn created(db: &mut sqlx::PgConnection) -> Enqueued {
    Enqueued::Inserted(id_for_key(db, "default", CREATED_KEY).await.unwrap())
}

async fn with_orders() -> Database {
    let mut db = database(shared(), "public").await;
    sqlx::raw_sql(ORDERS).execute(&mut db.owner).await.unwrap();
    sqlx::raw_sql("GRANT INSERT ON orders TO PUBLIC").execute(&mut db.owner).await.unwrap();
    db
}

#[tokio::test]
async fn sqlx() {
    let mut db = with_orders().await;
    let mut tx = db.producer.begin().await.unwrap();
    assert_eq!(with_sqlx::place_order(&mut tx, "101", 4200).await.unwrap(), created(&mut db.owner).await);
    assert_eq!(with_sqlx::remind(&mut tx, &["101", "102"]).await.unwrap().len(), 2);
    tx.commit().await.unwrap();
    let rows = db
        .column(
            "SELECT concat_ws(' ', event_type, aggregate_id, payload::text) FROM outbox_tasks ORDER BY seq",
        )
        .await;
    assert_eq!(rows, ["OrderCreated 101 {\"total_cents\":4200}", "PaymentDue 101", "PaymentDue 102"]);
}

#[tokio::test]
async fn short_example() {
    let mut db = with_orders().await;
    let mut tx = db.producer.begin().await.unwrap();
    assert_eq!(short::place_order(&mut tx, "101", 4200).await.unwrap(), created(&mut db.owner).await);
    tx.commit().await.unwrap();
    let error =
        short::place_order(&mut db.producer.begin().await.unwrap(), "101", 1).await.unwrap_err().to_string();
    assert!(error.contains("orders_pkey") && !error.contains("outbox_tasks"), "{error}");
    assert_eq!(db.column("SELECT id FROM orders").await, ["101"]);
    assert_eq!(db.column("SELECT payload::text FROM outbox_tasks").await, ["{\"total_cents\":4200}"]);
}

#[tokio::test]
async fn tokio_postgres() {
    let mut db = with_orders().await;
    let (mut client, connection) = tokio_postgres::connect(&db.url, tokio_postgres::NoTls).await.unwrap();
    tokio::spawn(connection);
    let tx = client.transaction().await.unwrap();
    assert_eq!(
        with_tokio_postgres::place_order(&tx, "101", 4200).await.unwrap(),
        created(&mut db.owner).await
    );
    tx.commit().await.unwrap();
    assert_eq!(db.column("SELECT payload::text FROM outbox_tasks").await, ["{\"total_cents\":4200}"]);
}

#[test]
fn rusqlite() {
    let mut connection = rusqlite::Connection::open_in_memory().unwrap();
    connection.execute_batch(include_str!("../../../migrations/sqlite/0001_outbox.sql")).unwrap();
    connection.execute_batch(ORDERS).unwrap();
    let tx = connection.transaction().unwrap();
    let id = outbox_schema::rusqlite::id_for_key(&tx, "default", CREATED_KEY).unwrap();
    assert_eq!(with_rusqlite::place_order(&tx, "101", 4200).unwrap(), Enqueued::Inserted(id));
    tx.commit().unwrap();
    let payload: String =
        connection.query_row("SELECT payload FROM outbox_tasks", [], |row| row.get(0)).unwrap();
    assert_eq!(payload, "{\"total_cents\":4200}");
}

/// Enqueues into a custom schema from Rust and from SQL. The producer guide describes both calls without a
/// code block.
#[tokio::test]
async fn custom_schema() {
    let mut db = database(shared(), "messaging").await;
    let outbox = Outbox::in_schema("messaging").unwrap();
    outbox.enqueue(&mut db.producer, outbox_schema::NewEvent::new("Order", "101")).await.unwrap();
    let call = "SELECT messaging.outbox_enqueue('Order', '102')";
    sqlx::raw_sql(call).execute(&mut db.producer).await.unwrap();
    let rows = db.column("SELECT aggregate_id FROM messaging.outbox_tasks ORDER BY seq").await;
    assert_eq!(rows, ["101", "102"]);
}

/// Runs every SQL block of the producer guide on the engine that the block names. The default is PostgreSQL.
#[tokio::test]
async fn producer_sql() {
    let guide = include_str!("../../../docs/writing.md");
    let (on_sqlite, on_postgres): (Vec<&str>, Vec<&str>) =
        sql_blocks(guide).partition(|block| block.starts_with("-- SQLite"));
    assert_eq!((on_sqlite.len(), on_postgres.len()), (2, 5));
    let mut db = database(shared(), "public").await;
    let grant = "GRANT SELECT (id, status), UPDATE (available_at) ON outbox_tasks";
    assert!(guide.contains(grant));
    sqlx::raw_sql(AssertSqlSafe(format!("{grant} TO PUBLIC"))).execute(&mut db.owner).await.unwrap();
    for block in &on_postgres {
        let role = if block.contains("outbox_identity") { &mut db.owner } else { &mut db.producer };
        sqlx::raw_sql(AssertSqlSafe((*block).to_owned())).execute(role).await.expect(block);
    }
    let rows = db.column("SELECT aggregate_type FROM outbox_tasks ORDER BY seq").await;
    assert_eq!(rows, ["Order", "Invoice", "Order", "Invoice"]);
    // The examples must use the default queue. An event in any other queue would make `outbox check` fail
    // with the quickstart configuration.
    assert_eq!(db.column("SELECT DISTINCT queue FROM outbox_tasks").await, ["default"]);
    let connection = rusqlite::Connection::open_in_memory().unwrap();
    connection.execute_batch(include_str!("../../../migrations/sqlite/0001_outbox.sql")).unwrap();
    connection.execute_batch(include_str!("../../../migrations/sqlite/0024_identity.sql")).unwrap();
    // The key is a duplicate until the last block gives the database a new offset.
    for (block, events) in [(0, 1), (0, 1), (1, 1), (0, 2)] {
        connection.execute_batch(on_sqlite[block]).unwrap();
        assert_eq!(
            connection.query_row("SELECT count(*) FROM outbox_tasks", [], |row| row.get(0)),
            Ok(events)
        );
    }
}

/// Runs the consumer guide's SQL verbatim on an empty database, then again to simulate a redelivery.
#[tokio::test]
async fn consumer_sql() {
    const ROW_COUNTS: &str =
        "SELECT (SELECT count(*) FROM processed_events), (SELECT count(*) FROM billing_seqs)";
    let twice = |engine| consumer_blocks(engine).chain(consumer_blocks(engine));
    let url = shared().create_database().await.unwrap();
    let mut connection = sqlx::PgConnection::connect(&url).await.unwrap();
    for block in twice(Engine::Postgres) {
        sqlx::raw_sql(block).execute(&mut connection).await.expect(block);
    }
    let counts: (i64, i64) = sqlx::query_as(ROW_COUNTS).fetch_one(&mut connection).await.unwrap();
    assert_eq!(counts, (1, 1));
    let connection = rusqlite::Connection::open_in_memory().unwrap();
    for block in twice(Engine::Sqlite) {
        connection.execute_batch(block).expect(block);
    }
    let counts: (i64, i64) = connection.query_row(ROW_COUNTS, [], |row| row.try_into()).unwrap();
    assert_eq!(counts, (1, 1));
}

#[test]
fn the_consumer_guide_creates_the_same_tables_as_the_crate() {
    /// Splits SQL into words, ignoring comments and identifier quotes.
    fn words(sql: &str) -> Vec<String> {
        let code = sql.lines().filter_map(|line| line.split("--").next());
        code.flat_map(str::split_whitespace).map(|word| word.replace('"', "")).collect()
    }
    for engine in [Engine::Postgres, Engine::Sqlite] {
        let documented: String =
            consumer_blocks(engine).filter(|block| block.contains("CREATE TABLE")).collect();
        let migrations =
            ProcessedEvents::default().sql(engine) + &SeqGuard::for_consumer("billing").unwrap().sql(engine);
        assert_eq!(words(&documented), words(&migrations), "{engine:?}");
    }
}
