//! Tests how the PostgreSQL store handles refused connections and abandoned statements.

use std::sync::Arc;
use std::time::Duration;

use anyhow::Result;
use outbox_postgres::{Config, PostgresOptions, PostgresStore};
use outbox_store::{Address, Claimed, Database, QueuePolicy, ReadAgain, Store, StoreError};
use outbox_tests::cli::{connect, sql};
use outbox_tests::contract::{StoreExt, insert, row};
use outbox_tests::harness::PostgresHarness;
use outbox_tests::postgres::{shared, until_true};
use outbox_tests::proxy::{Condition, Proxy, REFUSAL_CODES, REFUSAL_MESSAGE};
use sqlx::PgConnection;
use uuid::Uuid;

fn options(url: &str) -> Result<PostgresOptions> {
    let statement_timeout = Duration::from_hours(1);
    Ok(PostgresOptions { statement_timeout, max_connections: 1, ..PostgresOptions::from_url(url)? })
}

async fn through_proxy(url: &str) -> Result<(Proxy, PostgresOptions)> {
    let (proxy, mut options) = (Proxy::to(shared().port()).await?, options(url)?);
    options.connect = options.connect.port(proxy.port());
    Ok((proxy, options))
}

/// Creates a role that may write to the outbox tables, and returns its name and URL.
async fn plain_role(admin: &mut PgConnection, url: &str) -> Result<(String, String)> {
    let role = format!("role_{}", Uuid::now_v7().simple());
    sql(admin, &format!("create role {role} login; grant all on all tables in schema public to {role}"))
        .await?;
    let url = url.replacen("//postgres", &format!("//{role}"), 1);
    Ok((role, url))
}

#[tokio::test]
async fn a_refusal_with_any_code_is_an_outage_and_reloads_the_url() -> Result<()> {
    let (proxy, options) = through_proxy(&shared().url("postgres")).await?;
    for code in REFUSAL_CODES.into_iter().chain(["28P01", "0A000"]) {
        proxy.set_condition(Condition::Refuse(code));
        let error = PostgresStore::new(options.clone())?.ping().await.unwrap_err();
        assert!(matches!(error, StoreError::Unavailable(_)), "{code}: {error:?}");
        assert!(error.to_string().contains(REFUSAL_MESSAGE), "{code}: {error}");
        let read_again: ReadAgain = Arc::new(|| Ok(shared().url("postgres")));
        let address = Address {
            url: format!("postgres://postgres@127.0.0.1:{}/postgres", proxy.port()),
            read_again: Some(read_again),
        };
        Config::default().open(&address, "relay", false).await?.ping().await?;
    }
    Ok(())
}

#[tokio::test]
async fn one_connection_serves_claims_and_maintenance_if_a_pooler_is_full() -> Result<()> {
    let h = PostgresHarness::new(shared()).await;
    insert(&h, &[row("A", "A1")]).await;
    let (proxy, options) = through_proxy(h.url()).await?;
    let store = PostgresStore::connect(options).await?;
    proxy.set_condition(Condition::RefuseNew("XX000"));
    let policy = Arc::new(QueuePolicy::named("default"));
    assert!(store.sweep(&policy).await?.is_none());
    assert!(matches!(store.batch_claimer(policy).claim().await?, Claimed::Rows(_)));
    Ok(())
}

#[tokio::test]
async fn a_short_statement_uses_an_open_connection_while_a_pooler_delays_a_new_one() -> Result<()> {
    let (proxy, options) = through_proxy(&shared().create_migrated_database().await?).await?;
    // The ping would reach this timeout before that of its connection attempt.
    let store = PostgresStore::new(PostgresOptions { statement_timeout: Duration::from_secs(9), ..options })?;
    store.stats().await?;
    proxy.set_condition(Condition::StallNew);
    Ok(store.ping().await?)
}

#[tokio::test]
async fn a_missing_connect_privilege_is_a_mistake_at_the_start_and_an_outage_later() -> Result<()> {
    let url = shared().create_database().await?;
    let mut admin = connect(&url).await?;
    let (role, url) = plain_role(&mut admin, &url).await?;
    let running = PostgresStore::connect(options(&url)?).await?;
    let database = url.rsplit('/').next().unwrap();
    sql(&mut admin, &format!("revoke connect on database {database} from public")).await?;
    let error = PostgresStore::new(options(&url)?)?.ping().await.unwrap_err();
    assert!(matches!(&error, StoreError::Unfit(text) if text.contains("CONNECT")), "{error:?}");

    let terminated =
        format!("select count(pg_terminate_backend(pid)) = 0 from pg_stat_activity where usename = '{role}'");
    until_true(&mut admin, &terminated).await?;
    assert!(matches!(running.ping().await, Err(StoreError::Unavailable(_))));
    assert!(running.ping().await.unwrap_err().is_refused());
    Ok(())
}

#[tokio::test]
async fn an_abandoned_statement_is_terminated_or_keeps_its_place() -> Result<()> {
    for case in ["direct", "pooler", "cannot terminate"] {
        let url = shared().create_migrated_database().await?;
        let (mut admin, mut locker) = (connect(&url).await?, connect(&url).await?);
        let (role, url) = plain_role(&mut admin, &url).await?;
        if case == "cannot terminate" {
            sql(&mut admin, "revoke execute on function pg_terminate_backend from public").await?;
        }
        let store =
            PostgresStore::new(PostgresOptions { behind_pooler: case == "pooler", ..options(&url)? })?;
        let neighbour = PostgresStore::connect(options(&url)?).await?;
        let waiting = |count| {
            format!(
                "select count(*) = {count} from pg_stat_activity where usename = '{role}' and wait_event_type = 'Lock'"
            )
        };
        let (one_waits, none_waits) = (waiting(1), waiting(0));
        sql(&mut locker, "begin; lock outbox_queues").await?;
        tokio::select! {
            result = store.register_queues(&["a"]) => panic!("{case}: {result:?}"),
            result = until_true(&mut admin, &one_waits) => result?,
        }
        let replaced = store.ping().await;
        // The neighbour has one session. The store has one if it has replaced the abandoned one.
        let others = 1 + i32::from(replaced.is_ok());
        if case != "direct" {
            assert!(replaced.unwrap_err().to_string().contains("max_connections"), "{case}");
            until_true(&mut admin, &one_waits).await?;
            sql(&mut locker, "rollback").await?;
        }
        until_true(&mut admin, &none_waits).await?;
        until_true(
            &mut admin,
            &format!("select count(*) <= {others} from pg_stat_activity where usename = '{role}'"),
        )
        .await?;
        store.ping().await?;
        neighbour.ping().await?;
    }
    Ok(())
}
