//! Tests what happens when the store or the source loses data, and when operators change copied events.

use anyhow::Result;
use outbox_sinks::scripted::Reply;
use outbox_tests::fixture::Engine;

use super::kinds::{Kind, Session, all_kinds, on_each};
use super::setup::{Setup, source_seq, stop, until};

const RUN_ONCE: &[&str] = &["run", "--once"];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_store_sends_the_unfinished_rows_in_order_and_with_the_same_ids() -> Result<()> {
    // The reset needs more than one page.
    const ROWS: i64 = 1200;
    on_each(all_kinds(), async |kind, engine| {
        let mut setup = Setup::of(kind, engine, "").await?;
        setup.succeeds(&["pause", "default"]).await?;
        setup.insert_many("default", ROWS, "n").await?;
        setup.insert(&[("aggregate_id", "'later'"), kind.in_an_hour()]).await?;
        let mut relay = setup.store.relay("lost")?;
        setup.until_rows("held", ROWS + 1, &relay).await?;
        relay.kill();
        let select_ids = "SELECT CAST(id AS TEXT) FROM outbox_tasks ORDER BY aggregate_id, seq";
        let ids = setup.store.texts(select_ids).await?;

        setup.store = setup.empty_store().await?;
        setup.expire_lease().await?;
        let relay = setup.store.relay("new")?;
        setup.until_rows("TRUE", 1, &relay).await?;
        assert_eq!(setup.store.texts(select_ids).await?, ids);
        let mut delivered = setup.sink.delivered();
        assert_eq!(i64::try_from(delivered.len() / setup.sources.len())?, ROWS);
        delivered.sort_by(|a, b| a.aggregate_id.cmp(&b.aggregate_id));
        assert!(delivered.is_sorted_by_key(|delivery| (&delivery.aggregate_id, source_seq(delivery))));
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restored_store_gets_the_rows_that_its_backup_lacks() -> Result<()> {
    on_each(all_kinds(), async |kind, engine| {
        let mut setup = Setup::of(kind, engine, "").await?;
        setup.succeeds(&["pause", "default"]).await?;
        let relay = setup.store.relay("relay")?;
        setup.insert(&[("payload", "'before'")]).await?;
        setup.until_rows("held", 1, &relay).await?;
        let backup = setup.copy_of_store().await?;
        setup.insert(&[("payload", "'after'")]).await?;
        setup.until_rows("held", 2, &relay).await?;
        stop(relay).await?;

        setup.store = backup;
        setup.succeeds(&["resume", "default"]).await?;
        setup.succeeds(RUN_ONCE).await?;
        assert_eq!(setup.payloads(), ["before", "after"]);
        assert_eq!(setup.rows("TRUE").await?, 0);
        Ok(())
    })
    .await
}

/// `EventMeta::position` is the lower of the store's `seq` and the source's.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_position_of_events_keeps_rising_in_a_new_store() -> Result<()> {
    on_each(all_kinds(), async |kind, engine| {
        let mut setup = Setup::of(kind, engine, "").await?;
        for seqs in [&["1", "2", "3"][..], &["4"], &["5", "500000"]] {
            setup.store = setup.empty_store().await?;
            setup.expire_lease().await?;
            for seq in seqs {
                if kind.is_postgres() {
                    setup.execute(&format!("SELECT setval('outbox_tasks_seq_seq', {seq}, false)")).await?;
                    setup.insert(&[]).await?;
                } else {
                    setup.insert(&[("seq", seq)]).await?;
                }
            }
            setup.succeeds(RUN_ONCE).await?;
        }
        for source in &setup.sources {
            let delivered = setup.delivered_from(source);
            let positions =
                delivered.iter().filter_map(|delivery| source_seq(delivery).min(Some(delivery.seq)));
            assert_eq!(positions.collect::<Vec<_>>(), [1, 2, 3, 4, 5, 500_000]);
        }
        Ok(())
    })
    .await
}

const BACK_UP_MYSQL: &str = "
    CREATE TABLE old_tasks LIKE outbox_tasks; INSERT INTO old_tasks SELECT * FROM outbox_tasks;
    CREATE TABLE old_reader LIKE outbox_reader; INSERT INTO old_reader SELECT * FROM outbox_reader";
const RESTORE_MYSQL: &str = "
    RENAME TABLE outbox_tasks TO lost_tasks, old_tasks TO outbox_tasks,
                 outbox_reader TO lost_reader, old_reader TO outbox_reader";
const BACK_UP_READER: &str = "CREATE TABLE old_reader AS SELECT * FROM outbox_reader";
/// The backup had only the first row, which has not changed since.
const RESTORE_SQLITE: &str = "
    BEGIN IMMEDIATE;
    DELETE FROM outbox_tasks WHERE seq > 1; UPDATE sqlite_sequence SET seq = 1;
    REPLACE INTO outbox_reader SELECT * FROM old_reader;
    COMMIT";
const RESTORE_POSTGRES: &str = "
    DELETE FROM outbox_tasks WHERE seq > 1; SELECT setval('outbox_tasks_seq_seq', 1);
    DELETE FROM outbox_reader; INSERT INTO outbox_reader SELECT * FROM old_reader";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restored_source_loses_no_row_that_reuses_a_seq() -> Result<()> {
    on_each(all_kinds(), async |kind, engine| {
        let mut setup = Setup::of(kind, engine, "").await?;
        setup.succeeds(&["pause", "default"]).await?;
        let relay = setup.store.relay("relay")?;
        for (payload, held) in [("'1'", 1), ("'2'", 2), ("'3'", 3)] {
            setup.insert(&[("payload", payload)]).await?;
            setup.until_rows("held", held, &relay).await?;
            if held == 1 {
                setup.execute(kind.dialect(BACK_UP_MYSQL, BACK_UP_READER, BACK_UP_READER)).await?;
            }
        }
        setup.execute(kind.dialect(RESTORE_MYSQL, RESTORE_SQLITE, RESTORE_POSTGRES)).await?;
        setup.insert(&[("payload", "'4'")]).await?;
        assert_eq!(setup.rows("seq = 2").await?, 1);
        setup.succeeds(&["resume", "default"]).await?;
        setup.until_empty(&relay).await?;

        let truncate = "DELETE FROM outbox_tasks; DELETE FROM sqlite_sequence";
        setup
            .execute(kind.dialect(
                "TRUNCATE outbox_tasks",
                truncate,
                "TRUNCATE outbox_tasks RESTART IDENTITY",
            ))
            .await?;
        setup.delivers("5", &relay).await?;
        setup.until_empty(&relay).await?;
        assert_eq!(setup.payloads(), ["1", "2", "3", "4", "5"]);
        Ok(())
    })
    .await
}

const KEEP_ROWS_MYSQL: &str =
    "CREATE TRIGGER keep_rows BEFORE DELETE ON outbox_tasks FOR EACH ROW SIGNAL SQLSTATE '45000'";
const KEEP_ROWS_SQLITE: &str =
    "CREATE TRIGGER keep_rows BEFORE DELETE ON outbox_tasks BEGIN SELECT raise(ABORT, 'no'); END";
const KEEP_ROWS_POSTGRES: &str = "
    CREATE FUNCTION refuse() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN RAISE 'no'; END $$;
    CREATE TRIGGER keep_rows BEFORE DELETE ON outbox_tasks FOR EACH ROW EXECUTE FUNCTION refuse()";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_event_that_retention_deletes_before_its_row_is_not_copied_again() -> Result<()> {
    on_each(all_kinds(), async |kind, engine| {
        let mut setup =
            Setup::of(kind, engine, "published = \"delete\"\nlease = \"2h\"\npublish_timeout = \"1h\"")
                .await?;
        setup.sink.set_script(|_| Reply::Hold);
        setup.use_least_privileges().await?;
        let mut relay = setup.store.relay("first")?;
        setup.insert(&[]).await?;
        until("the delivery", async || Ok(setup.sink.held() == setup.sources.len())).await?;
        setup.execute(kind.dialect(KEEP_ROWS_MYSQL, KEEP_ROWS_SQLITE, KEEP_ROWS_POSTGRES)).await?;
        setup.sink.answer_held(|_| Some(Reply::Ack));
        setup.until_stored("TRUE", 0, &relay).await?;
        relay.kill();
        assert_eq!(setup.rows("TRUE").await?, 1);

        setup.sink.set_script(|_| Reply::Ack);
        setup.execute(&format!("DROP TRIGGER keep_rows {}", kind.dialect("", "", "ON outbox_tasks"))).await?;
        setup.expire_lease().await?;
        setup.succeeds(RUN_ONCE).await?;
        assert_eq!((setup.payloads().len(), setup.rows("TRUE").await?), (1, 0));
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn cancel_reaches_a_backlog_of_several_batches() -> Result<()> {
    const ROWS: i64 = 2100;
    on_each(all_kinds(), async |kind, engine| {
        let mut setup = Setup::of(kind, engine, "").await?;
        setup.succeeds(&["pause", "default"]).await?;
        setup.insert_many("default", ROWS, "n").await?;
        let relay = setup.store.relay("relay")?;
        setup.until_rows("held", ROWS, &relay).await?;
        setup.succeeds(&["cancel", "--queue", "default", "--yes"]).await?;
        setup.succeeds(&["resume", "default"]).await?;
        setup.until_empty(&relay).await?;
        setup.delivers("next", &relay).await?;
        assert_eq!(setup.payloads(), ["next"]);
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lock_on_a_finished_row_holds_up_no_other_row() -> Result<()> {
    on_each([(Kind::MySql, Engine::Sqlite), (Kind::Postgres, Engine::Sqlite)], async |kind, engine| {
        let mut setup = Setup::of(kind, engine, "").await?;
        setup.use_least_privileges().await?;
        setup.succeeds(&["pause", "default"]).await?;
        setup.insert(&[]).await?;
        setup.insert(&[]).await?;
        setup.succeeds(RUN_ONCE).await?;
        assert_eq!(setup.rows("held").await?, 2);
        let mut session = Session::open(&setup.sources[0].url).await?;
        let lock = kind.dialect("LOCK IN SHARE MODE", "", "FOR SHARE");
        session.execute(&format!("BEGIN; SELECT seq FROM outbox_tasks WHERE seq = 1 {lock}")).await?;

        setup.succeeds(&["resume", "default"]).await?;
        setup.store.execute("DELETE FROM outbox_tasks").await?;
        let relay = setup.store.relay("relay")?;
        setup.until_rows("TRUE", 1, &relay).await?;
        setup.delivers("later", &relay).await?;
        session.execute("COMMIT").await?;
        setup.until_empty(&relay).await?;
        assert!(!relay.log().contains("cannot read the source"), "{}", relay.log());
        Ok(())
    })
    .await
}
