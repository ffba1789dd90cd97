//! Tests that the plans that PostgreSQL caches for a settle stay cheap when the table grows.

use outbox_tests::harness::PostgresHarness;
use outbox_tests::postgres::shared;
use sqlx::{Connection, PgConnection, raw_sql};

use super::orphans::rows_read;

/// Settles a claim with a failed event, a requeued one, and two delivered ones that have different receipts.
const SETTLE_SQL: &str = "DO $$ DECLARE locations tid[]; ids uuid[]; BEGIN
    WITH claimed AS (
        INSERT INTO outbox_tasks (aggregate_type, aggregate_id, status, claim_token)
        SELECT 'Order', i, 'PROCESSING', 1 FROM generate_series(1, 4) i RETURNING ctid, id)
    SELECT array_agg(ctid), array_agg(id) INTO locations, ids FROM claimed;
    INSERT INTO outbox_claims (token, queue, relay, lease_until, task_count) VALUES (1, 'default', '', now(), 4);
    ASSERT 4 = outbox_settle_part_v1('default', 1, true, true, true, 0, '{}', '{}', '{}', 0,
        locations[1:2], ids[1:2], '{a,b}', locations[3:3], ids[3:3], locations[4:4], ids[4:4], '{R}', '{0}', '{down}', 0);
    DELETE FROM outbox_claims;
END $$";

#[tokio::test]
async fn a_settle_that_was_planned_for_an_empty_table_does_not_read_the_backlog() {
    const BACKLOG_SQL: &str = "INSERT INTO outbox_tasks (aggregate_type, aggregate_id)
        SELECT 'Order', 'backlog' FROM generate_series(1, 500)";
    let h = PostgresHarness::new(shared()).await;
    let mut db = PgConnection::connect(h.url()).await.expect("connect");
    for sql in
        ["BEGIN", BACKLOG_SQL, "DELETE FROM outbox_tasks", "ANALYZE outbox_tasks", SETTLE_SQL, BACKLOG_SQL]
    {
        raw_sql(sql).execute(&mut db).await.expect("prepare");
    }
    let before = rows_read(&mut db).await;
    raw_sql(SETTLE_SQL).execute(&mut db).await.expect("settle");
    let read = rows_read(&mut db).await - before;
    assert!(read < 20, "settling 4 events read {read} rows");
}
