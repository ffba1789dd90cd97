//! Tests conflict clauses, updates and table kinds that only SQLite has.

use anyhow::{Result, ensure};
use outbox_tests::fixture::Engine;

use super::{ADOPT_EVENTS, App, EVENTS, insert};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_conflict_clause_neither_replaces_nor_drops_an_event() -> Result<()> {
    let table = "CREATE TABLE events (id blob PRIMARY KEY, aggregate_type text, aggregate_id text, payload, status text) WITHOUT ROWID";
    let mut app = App::new(Engine::Sqlite, table).await?;
    let row = |verb: &str, id: u8, key: &str, payload: u8| {
        format!("{verb} INTO events VALUES (x'{id:032x}', 'Order', {key}, {payload}, 'PENDING')")
    };
    app.run(&row("INSERT", 1, "'k'", 1)).await?;
    app.fixture.outbox(&ADOPT_EVENTS)?;
    app.run(&row("INSERT OR REPLACE", 1, "'k'", 9)).await?;
    app.run(&row("INSERT OR IGNORE", 2, "'k'", 2)).await?;
    assert!(app.run(&row("INSERT OR IGNORE", 3, "NULL", 9)).await.is_err());
    assert_eq!(app.deliver()?, [1, 9, 2]);
    assert_eq!(app.fixture.texts("SELECT status FROM events").await?, ["PUBLISHED"; 2]);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_cleanup_of_the_table_does_not_change_waiting_events() -> Result<()> {
    let mut app = App::new(Engine::Sqlite, EVENTS).await?;
    ensure!(app.fixture.outbox(&ADOPT_EVENTS)?.contains("SQLite cannot run a trigger at the commit"));
    app.run(&[1, 2, 3, 4].map(|n| insert(n, "PENDING")).concat()).await?;
    app.run("UPDATE events SET payload = iif(n = 2, NULL, '{}'); DELETE FROM events WHERE n = 3").await?;
    // The new row takes the key of the deleted one, but not its event.
    app.run(&format!("{} UPDATE events SET payload = '0' WHERE n = 3", insert(3, "PUBLISHED"))).await?;
    app.run("UPDATE outbox_adopted_rows SET copied_at = 1; UPDATE outbox_tasks SET updated_at = 1").await?;
    app.run(&format!("UPDATE events SET payload = '0'; {} {}", insert(5, "PENDING"), insert(6, "PENDING")))
        .await?;
    assert_eq!(app.fixture.number("SELECT count(*) FROM outbox_adopted_rows").await?, 2);
    assert_eq!(app.deliver()?, [1, 2, 3, 4, 5, 6]);
    app.run("UPDATE events SET payload = '7'").await?;
    assert_eq!(app.deliver()?, [0; 0]);
    Ok(())
}
