//! Tests that the relay and `outbox-schema` give an idempotency key the same id, which belongs to the source.

use anyhow::Result;
use outbox_schema::{Enqueued, NewEvent, enqueue, enqueue_all, id_for_key};
use outbox_tests::fixture::Engine;
use outbox_tests::mysql::{execute, shared};
use sqlx::{Connection, MySqlConnection};
use uuid::Uuid;

use crate::setup::Setup;

const VERSION_1: &str = include_str!("../../../../migrations/mysql/0001_source.sql");
const VERSION_2: &str = include_str!("../../../../migrations/mysql/0002_source.sql");

/// A key of `tests/vectors/enqueue.json`, and its id without an offset.
const KEY: &str = "invoice:123:send-email";
const RELEASED_ID: Uuid = uuid::uuid!("16eaf48c-094e-86b1-943e-b7ee0b31fd8c");

fn keyed() -> NewEvent {
    NewEvent::new("Order", "101").idempotency_key(KEY)
}

/// Connects as a user that can only insert events.
async fn producer(setup: &mut Setup<'_>) -> Result<MySqlConnection> {
    let user = format!("{}_app", setup.database);
    setup.execute(&format!("CREATE USER {user}; GRANT INSERT ON outbox_tasks TO {user}")).await?;
    Ok(MySqlConnection::connect(&shared().url_as(&user, &setup.database)).await?)
}

/// Inserts the key with SQL, and returns the ids of all events that have been delivered after that.
async fn delivered_ids(setup: &mut Setup<'_>) -> Result<Vec<Uuid>> {
    setup.insert(&[("idempotency_key", &format!("'{KEY}'"))]).await?;
    setup.succeeds(&["run", "--once"]).await?;
    Ok(setup.sink.delivered().iter().map(|delivery| delivery.id).collect())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_source_has_its_own_ids_which_a_new_store_repeats() -> Result<()> {
    let mut setup = Setup::new(Engine::Sqlite, "").await?;
    setup.use_least_privileges().await?;
    let mut producer = producer(&mut setup).await?;
    let error = enqueue(&mut producer, keyed()).await.unwrap_err().to_string();
    let grant = error.split_once("run ").unwrap().1.replace("your_user", &format!("{}_app", setup.database));
    assert!(grant.starts_with("GRANT SELECT (id_offset)"), "{error}");
    setup.execute(&grant).await?;

    let id = enqueue(&mut producer, keyed()).await?.id();
    assert_eq!(enqueue_all(&mut producer, [keyed(), keyed()]).await?, [Enqueued::Inserted(id); 2]);
    assert_eq!(delivered_ids(&mut setup).await?, [id]);

    setup.execute(&format!("{VERSION_2} UPDATE outbox_reader SET holder = NULL")).await?;
    setup.store = setup.empty_store().await?;
    assert_eq!(delivered_ids(&mut setup).await?, [id, id]);

    let mut other = Setup::new(Engine::Sqlite, "").await?;
    assert_ne!(id_for_key(other.application.mysql(), "default", KEY).await?, id);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_source_of_version_1_keeps_its_ids_and_grants_whatever_migrates_it() -> Result<()> {
    for change in ["DO 0", VERSION_2, "DELETE FROM outbox_reader", "DROP TABLE outbox_reader"] {
        let mut setup = Setup::without_tables(shared(), Engine::Sqlite, "").await?;
        setup.execute(&[VERSION_1, change].concat()).await?;
        setup.succeeds(&["migrate", "up"]).await?;
        assert_eq!(
            setup.sources[0].session.number("SELECT CAST(min_version AS SIGNED) FROM outbox_reader").await?,
            1
        );
        setup.use_least_privileges().await?;
        assert_eq!(enqueue(&mut producer(&mut setup).await?, keyed()).await?.id(), RELEASED_ID);
        assert_eq!(delivered_ids(&mut setup).await?, [RELEASED_ID]);
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_source_of_version_1_keeps_its_ids_if_outbox_tasks_is_created_again() -> Result<()> {
    let mut setup = Setup::without_tables(shared(), Engine::Sqlite, "").await?;
    setup.execute(&format!("{VERSION_1} DROP TABLE outbox_tasks")).await?;
    setup.succeeds(&["migrate", "up"]).await?;
    assert_eq!(enqueue(setup.application.mysql(), keyed()).await?.id(), RELEASED_ID);
    assert_eq!(delivered_ids(&mut setup).await?, [RELEASED_ID]);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_copy_of_the_schema_refuses_a_key_until_it_has_an_offset() -> Result<()> {
    let mut setup = Setup::new(Engine::Sqlite, "").await?;
    let original = id_for_key(setup.application.mysql(), "default", KEY).await?;
    setup.execute("DELETE FROM outbox_reader").await?;
    let error = enqueue(setup.application.mysql(), keyed()).await.unwrap_err().to_string();
    assert!(error.ends_with("run `outbox migrate up`"), "{error}");
    // The relay inserts the row.
    let delivered = delivered_ids(&mut setup).await?;
    assert_eq!(delivered, [enqueue(setup.application.mysql(), keyed()).await?.id()]);
    assert!(![original, RELEASED_ID].contains(&delivered[0]));
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_open_serializable_producer_does_not_lock_the_readers_row() -> Result<()> {
    let mut setup = Setup::new(Engine::Sqlite, "").await?;
    execute(setup.application.mysql(), "SET SESSION TRANSACTION ISOLATION LEVEL SERIALIZABLE; BEGIN").await?;
    enqueue(setup.application.mysql(), keyed()).await?;
    setup.execute("SET innodb_lock_wait_timeout = 1; UPDATE outbox_reader SET token = 7 WHERE one = 1").await
}
