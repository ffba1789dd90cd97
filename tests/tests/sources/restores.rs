//! Tests rows that arrive with a mark, as they do in a restore, and databases that are created from a dump of the schema.

use anyhow::{Result, ensure};
use outbox_tests::HANG_TIMEOUT;
use outbox_tests::fixture::Engine;

use super::kinds::{Kind, all_kinds, on_each, patterns};
use super::setup::{Setup, source_seq, stop};

const RUN_ONCE: &[&str] = &["run", "--once"];

/// A dump creates the triggers of a SQLite file after its rows.
async fn allow_marked_inserts(setup: &mut Setup<'_>) -> Result<()> {
    setup.execute(setup.kind.dialect("", "DROP TRIGGER outbox_insert_guard", "")).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restore_in_chunks_beside_a_new_store_delivers_every_row_in_order() -> Result<()> {
    const CHUNK_ROWS: i64 = 100;
    const CHUNKS: i64 = 5;
    on_each(all_kinds(), async |kind, engine| {
        let mut setup = Setup::of(kind, engine, "").await?;
        allow_marked_inserts(&mut setup).await?;
        setup.insert_many("default", CHUNKS * CHUNK_ROWS, "n").await?;
        // PostgreSQL renumbers the rows of a statement that inserts several.
        let first = setup.sources[0].session.number("SELECT min(seq) FROM outbox_tasks").await?;
        // The last rows of the last chunk had not been copied.
        let dump = format!(
            "UPDATE outbox_tasks SET held = seq < {}; CREATE TABLE dump AS SELECT * FROM outbox_tasks",
            first + CHUNKS * CHUNK_ROWS - 50
        );
        setup.execute(&format!("{dump}; DELETE FROM outbox_tasks")).await?;
        let relay = setup.store.relay("relay")?;
        for chunk in 0..CHUNKS {
            let range =
                format!("seq - {first} BETWEEN {} AND {}", chunk * CHUNK_ROWS, (chunk + 1) * CHUNK_ROWS - 1);
            let overriding = kind.overriding_seq();
            setup
                .execute(&format!("INSERT INTO outbox_tasks {overriding} SELECT * FROM dump WHERE {range}"))
                .await?;
            setup.until_empty(&relay).await?;
        }
        let mut delivered = setup.sink.delivered();
        assert_eq!(i64::try_from(delivered.len() / setup.sources.len())?, CHUNKS * CHUNK_ROWS);
        delivered.sort_by(|a, b| a.aggregate_id.cmp(&b.aggregate_id));
        assert!(delivered.is_sorted_by_key(|delivery| (&delivery.aggregate_id, source_seq(delivery))));
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_row_is_delivered_whatever_mark_it_is_inserted_with() -> Result<()> {
    on_each(all_kinds(), async |kind, engine| {
        let mut setup = Setup::of(kind, engine, "").await?;
        setup.use_least_privileges().await?;
        allow_marked_inserts(&mut setup).await?;
        setup.insert(&[("aggregate_id", "'later'"), kind.in_an_hour()]).await?;
        let marks = kind.dialect(
            &["0", "1", "2", "-1"][..],
            &["0", "1", "2", "-1", "0.5", "'yes'"],
            &["FALSE", "TRUE"],
        );
        for (index, held) in marks.iter().enumerate() {
            setup.insert(&[("held", held)]).await?;
            setup.succeeds(RUN_ONCE).await?;
            assert_eq!((setup.payloads().len(), setup.rows("TRUE").await?), (index + 1, 1), "held = {held}");
        }
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_tenant_without_the_readers_row_is_read_unless_its_rows_may_come_from_a_restore() -> Result<()> {
    on_each(patterns(), async |kind, engine| {
        let mut setup = Setup::of(kind, engine, "").await?;
        allow_marked_inserts(&mut setup).await?;
        setup.execute("DELETE FROM outbox_reader").await?;
        setup.succeeds(RUN_ONCE).await?;
        setup.succeeds(&["check"]).await?;
        for restored in [("held", "TRUE"), ("inserted_us", "1700000000000000")] {
            setup.insert(&[restored]).await?;
            let relay = setup.store.relay(restored.0)?;
            relay.wait_for_log("migrate up", HANG_TIMEOUT).await?;
            stop(relay).await?;
            for source in &mut setup.sources {
                ensure!(
                    source.session.number("SELECT count(*) FROM outbox_reader").await? == 0,
                    "{restored:?}"
                );
            }
            setup.execute("DELETE FROM outbox_tasks").await?;
        }
        let relay = setup.store.relay("relay")?;
        setup.delivers("first", &relay).await
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_relay_that_may_not_insert_the_readers_row_names_both_ways_out() -> Result<()> {
    const FIXES: &[&str] = &["GRANT INSERT ON outbox_reader", "outbox migrate up"];
    let mut setup = Setup::of(Kind::MySql, Engine::Sqlite, "").await?;
    setup.use_least_privileges().await?;
    setup.execute("DELETE FROM outbox_reader").await?;
    setup.exits(&["check"], 1, FIXES).await?;
    let relay = setup.store.relay("relay")?;
    setup.insert(&[("payload", "'first'")]).await?;
    relay.wait_for_log(FIXES[0], HANG_TIMEOUT).await?;
    setup.execute(&format!("{} TO {}", FIXES[0], setup.database)).await?;
    setup.until_delivered("first", &relay).await
}
