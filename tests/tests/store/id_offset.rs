//! Tests that each PostgreSQL database has ids of its own, and that its copies keep every id and `seq`.

use anyhow::Result;
use outbox_store::Store;
use outbox_tests::cli::sql;
use outbox_tests::postgres::{Options, Postgres, psql, shared, until_true};
use uuid::{Uuid, uuid};

use crate::commit_order::{Outbox, event};
use crate::copies::store;

/// The id of the key of [`id_of_key`] in a database without an offset.
const HASH: Uuid = uuid!("16eaf48c-094e-86b1-943e-b7ee0b31fd8c");

pub(super) async fn id_of_key(outbox: &mut Outbox) -> Result<Uuid> {
    let id = "select outbox_id_for_key('default', 'invoice:123:send-email')";
    Ok(sqlx::query_scalar(id).fetch_one(&mut outbox.db).await?)
}

/// Returns what a copy must preserve: each event's id and `seq`, and the id of a key.
pub(super) async fn identities(outbox: &mut Outbox) -> Result<(Vec<(Uuid, i64)>, Uuid)> {
    let rows =
        sqlx::query_as("select id, seq from outbox_tasks order by seq").fetch_all(&mut outbox.db).await?;
    Ok((rows, id_of_key(outbox).await?))
}

/// Returns a new database that is no clone of a template, whose offset it would share.
pub(super) async fn installed(server: &Postgres) -> Result<Outbox> {
    let url = server.create_database().await?;
    store(&url).await.migrate().await?;
    Outbox::open(url).await
}

/// Returns a database of the last release after its upgrade. `script` runs before that.
pub(super) async fn upgraded(script: &str) -> Result<Outbox> {
    let url = shared().create_database().await?;
    let dump = std::fs::read_to_string(outbox_tests::released::released("477eae71", "postgres.sql"))?;
    psql(&url, &format!("{dump}\nset search_path = public; {script}"))?;
    store(&url).await.migrate().await?;
    Outbox::open(url).await
}

#[tokio::test]
async fn only_a_database_that_has_had_events_keeps_the_plain_hash() -> Result<()> {
    let (first, second) = (
        id_of_key(&mut installed(shared()).await?).await?,
        id_of_key(&mut installed(shared()).await?).await?,
    );
    assert!(first != second && first != HASH, "{first} {second}");
    for (script, keeps_ids) in [
        ("truncate outbox_tasks", true),
        ("select setval('outbox_tasks_seq_seq', 1, false)", true),
        ("truncate outbox_tasks restart identity", false),
    ] {
        assert_eq!(id_of_key(&mut upgraded(script).await?).await? == HASH, keeps_ids, "{script}");
    }
    Ok(())
}

#[tokio::test]
async fn an_applications_function_enqueues_with_a_key_for_a_role_without_privileges() -> Result<()> {
    let mut outbox = Outbox::new().await?;
    let role = outbox.create_role().await?;
    let call = format!(
        "create function place_order() returns uuid language sql security definer
           as $$select outbox_enqueue('Invoice', '123', idempotency_key => 'invoice:123:send-email')$$;
         set role {role}; select place_order(), place_order(); reset role"
    );
    sql(&mut outbox.db, &call).await?;
    let (rows, id) = identities(&mut outbox).await?;
    assert_eq!(rows, [(id, 1)]);
    Ok(())
}

#[tokio::test]
async fn a_logical_subscriber_has_the_publishers_ids_and_seqs() -> Result<()> {
    // Creating a replication slot waits for every transaction on the server.
    let server = Postgres::start(Options { fsync: false, ..Options::installed()? })?;
    let mut subscriber = installed(&server).await?;
    let mut publisher = installed(&server).await?;
    publisher.overtake(&event("?"), "commit").await?;
    sql(&mut publisher.db, "create publication outbox for table outbox_tasks, outbox_identity").await?;
    sql(&mut publisher.db, "select pg_create_logical_replication_slot('mirror', 'pgoutput')").await?;
    let subscribe = format!(
        "create subscription mirror connection '{}' publication outbox with (create_slot = false)",
        publisher.url
    );
    sql(&mut subscriber.db, &subscribe).await?;
    until_true(&mut subscriber.db, "select bool_and(srsubstate in ('s', 'r')) from pg_subscription_rel")
        .await?;
    publisher.overtake(&event("?"), "commit").await?;
    until_true(&mut subscriber.db, "select count(*) = 4 from outbox_tasks").await?;
    assert_eq!(identities(&mut subscriber).await?, identities(&mut publisher).await?);
    Ok(())
}
