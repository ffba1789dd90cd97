//! Upgrades the releases' databases under logical replication, with the commands in the manual.

use std::process::Command;

use anyhow::{Context, Result, ensure};
use outbox_tests::cli::{Cli, connect, delivers, sql};
use outbox_tests::postgres::{Options, Postgres, psql, until_true};
use outbox_tests::process::outbox_bin;
use outbox_tests::released::{RELEASES, released};
use sqlx::{AssertSqlSafe, PgConnection};

const MANUAL: &str = include_str!("../../../../docs/upgrading.md");

/// The migrations after this release insert rows for its running jobs.
const RELEASE_WITH_DEFERRED_BLOCKS: &str = "5e9f2d13";

/// Creating a replication slot waits for every transaction on the server, so these tests cannot share one.
fn start_server() -> Result<Postgres> {
    let settings = ["autovacuum=off", "wal_retrieve_retry_interval=100ms"].map(str::to_owned).to_vec();
    Postgres::start(Options { fsync: false, settings, ..Options::installed()? })
}

struct Side {
    url: String,
    cli: Cli,
    db: PgConnection,
}

impl Side {
    async fn restore(server: &Postgres, release: &str) -> Result<Self> {
        let url = server.create_database().await?;
        let dump = std::fs::read_to_string(released(release, "postgres.sql"))?;
        psql(&url, &format!("{dump}\ncreate table public.purchases (n serial primary key);"))?;
        Ok(Self { cli: Cli::new(&format!("url = \"{url}\""))?, db: connect(&url).await?, url })
    }

    /// Returns the rows of all tables, without the columns that each side's migration fills in differently.
    async fn rows(&mut self) -> Result<Vec<String>> {
        let tables = "select string_agg(format($$select %L || (to_jsonb(t) - 'applied_at' - 'max_seq')::text
            from %1$I t$$, tablename), ' union all ') || ' order by 1' from pg_tables where schemaname = 'public'";
        let rows: String = sqlx::query_scalar(tables).fetch_one(&mut self.db).await?;
        Ok(sqlx::query_scalar(AssertSqlSafe(rows)).fetch_all(&mut self.db).await?)
    }
}

struct Replication {
    publisher: Side,
    subscriber: Side,
}

impl Replication {
    async fn start(server: &Postgres, release: &str) -> Result<Self> {
        let mut publisher = Side::restore(server, release).await?;
        let mut subscriber = Side::restore(server, release).await?;
        sql(&mut publisher.db, "create publication everything for all tables").await?;
        sql(&mut publisher.db, "select pg_create_logical_replication_slot('mirror', 'pgoutput')").await?;
        let subscribe = format!(
            "select setval(oid, 1, false) from pg_class where relkind = 'S';
             create subscription mirror connection '{}' publication everything
               with (copy_data = false, create_slot = false)",
            publisher.url
        );
        sql(&mut subscriber.db, &subscribe).await?;
        Ok(Self { publisher, subscriber })
    }

    fn follow_the_manual(&self) -> Result<()> {
        let (_, section) = MANUAL.split_once("## With logical replication").context("no section")?;
        let commands = section.split("```").nth(1).context("no commands")?.trim_start_matches("bash");
        let output = Command::new("sh")
            .args(["-ec", &format!("outbox() {{ \"$0\" \"$@\"; }}{commands}")])
            .arg(outbox_bin()?)
            .envs([("PUBLISHER_URL", &self.publisher.url), ("SUBSCRIBER_URL", &self.subscriber.url)])
            .env("SUBSCRIPTION", "mirror")
            .current_dir(self.publisher.cli.directory.path())
            .output()?;
        ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        Ok(())
    }

    /// Checks that the subscriber catches up with the same rows, and then takes over.
    async fn switch_over(self) -> Result<()> {
        let Self { mut publisher, mut subscriber } = self;
        until_true(&mut subscriber.db, "select bool_and(srsubstate in ('s', 'r')) from pg_subscription_rel")
            .await?;
        let writes = "insert into outbox_snoozes (seq) values (0); insert into purchases default values";
        sql(&mut publisher.db, writes).await?;
        until_true(&mut subscriber.db, "exists (select from purchases)").await?;
        let (sent, received) = (publisher.rows().await?, subscriber.rows().await?);
        let differs = |row: &&String| !sent.contains(row) || !received.contains(row);
        ensure!(sent == received, "{:#?}", sent.iter().chain(&received).filter(differs).collect::<Vec<_>>());
        let can_undo =
            "not exists (select from outbox_action_events join outbox_tasks using (id) where seq > max_seq)";
        until_true(&mut subscriber.db, can_undo).await?;

        sql(&mut subscriber.db, "drop subscription mirror").await?;
        subscriber.cli.succeeds(&["advance-seq", "--by", "1000"])?;
        subscriber.cli.succeeds(&["enqueue", "--queue", "switched", "--type", "welcome"])?;
        subscriber.cli.succeeds(&["work", "switched", "--once", "--", "echo", "switched"])?;
        until_true(&mut subscriber.db, "exists (select from outbox_tasks where receipt = 'switched')")
            .await?;
        delivers(&mut subscriber.db, &subscriber.cli.relay()?).await
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_documented_upgrade_keeps_every_release_replicating() -> Result<()> {
    let server = start_server()?;
    for release in RELEASES {
        let replication = Replication::start(&server, release).await?;
        replication.follow_the_manual().context(release)?;
        replication.switch_over().await.context(release)?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_subscriber_recovers_if_its_publisher_was_migrated_first() -> Result<()> {
    let server = start_server()?;
    let replication = Replication::start(&server, "477eae71").await?;
    replication.publisher.cli.succeeds(&["migrate", "up"])?;
    replication.follow_the_manual()?;
    replication.switch_over().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_subscriber_recovers_if_it_has_received_the_records_of_later_migrations() -> Result<()> {
    let server = start_server()?;
    let mut replication = Replication::start(&server, RELEASE_WITH_DEFERRED_BLOCKS).await?;
    let Replication { publisher, subscriber } = &mut replication;
    // With these rows, or without the new table, the migration's own transaction would already fail on the subscriber.
    sql(&mut publisher.db, "truncate outbox_queues, outbox_claims, outbox_tasks, outbox_blocked_keys")
        .await?;
    sql(&mut subscriber.db, "create table outbox_identity (id_offset bigint, created_at timestamptz)")
        .await?;
    // The changelog of 0.1.2 had this step.
    sql(&mut subscriber.db, "alter table outbox_tries add worker text").await?;
    publisher.cli.succeeds(&["migrate", "up"])?;
    sql(&mut publisher.db, "insert into outbox_queues (queue) values ('default')").await?;
    until_true(&mut subscriber.db, "select max(version) > 40 from outbox_migrations").await?;
    sql(&mut subscriber.db, "drop table outbox_identity").await?;
    ensure!(subscriber.cli.succeeds(&["migrate", "status"])?.contains("behind"));
    subscriber.cli.fails(&["check"], &["migration 40"])?;
    replication.follow_the_manual()?;
    replication.switch_over().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn under_a_disabled_subscription_a_migration_changes_rows_only_after_a_switchover() -> Result<()> {
    let server = start_server()?;
    for has_switched_over in [false, true] {
        let Side { cli, mut db, .. } =
            Replication::start(&server, RELEASE_WITH_DEFERRED_BLOCKS).await?.subscriber;
        sql(&mut db, "alter subscription mirror disable").await?;
        if has_switched_over {
            sql(&mut db, "select setval(oid, 1000000) from pg_class where relkind = 'S'").await?;
        }
        cli.succeeds(&["migrate", "up"])?;
        let changed = "select bool_and(deferred_blocks is null) from outbox_queues";
        let has_changed_rows: bool = sqlx::query_scalar(changed).fetch_one(&mut db).await?;
        assert_eq!(has_changed_rows, has_switched_over);
        sql(&mut db, "drop subscription mirror").await?;
    }
    Ok(())
}
