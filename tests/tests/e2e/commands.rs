//! Runs every command that uses the database. `scripts/test --full` repeats this on the oldest and newest PostgreSQL.

use anyhow::{Result, ensure};
use outbox_tests::cli::{Cli, connect, delivers, sql};
use outbox_tests::postgres::{shared, until_true};

const ID: &str = "0198f0c2-7e1a-7c3e-9d4e-2f1b6a5c8d90";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_database_command_works() -> Result<()> {
    let url = shared().create_database().await?;
    let cli = Cli::new(&format!("url = \"{url}\"\n[queues.other]\nsink = \"out\"\nordering = \"none\""))?;
    let run = |commands: &str| {
        commands
            .split(';')
            .try_for_each(|line| cli.succeeds(&line.split_whitespace().collect::<Vec<_>>()).map(drop))
    };
    run(
        "migrate up; migrate status; run --once; check; enqueue --aggregate-type Order --aggregate-id 2 --payload {}",
    )?;
    let mut db = connect(&url).await?;
    let events = format!(
        "select outbox_enqueue('Order', '3', '{{}}', headers => '{{\"a\": \"b\"}}', idempotency_key => 'k');
         insert into outbox_tasks (id, aggregate_type, aggregate_id, status, settled_at, failed_at, last_error)
         values ('{ID}', 'Order', '4', 'FAILED', now(), now(), 'rejected')"
    );
    sql(&mut db, &events).await?;
    run(&format!(
        "status; why; why default; why {ID}; list; show {ID} --payload; cancel --key Order/2; actions; actions undo 1;
         failed list; failed groups; failed discard --all; failed restore --all; failed retry --all; retry --all;
         pause default; move --key Order/3 --to other; resume default; run --once; replay --all; run --once;
         replay --all --new-ids; run --once; sweep; relays; forget other"
    ))?;
    sql(&mut db, "create table jobs (id serial, queue text, payload json, status text)").await?;
    sql(&mut db, "insert into jobs (payload, status) values ('1', 'pending')").await?;
    run("adopt jobs --preset jobs --dry-run; adopt jobs --preset jobs; adopt jobs --preset jobs")?;
    sql(&mut db, "insert into jobs (payload, status) values ('2', 'pending')").await?;
    run("run --once; check; adopt jobs --undo")?;
    until_true(&mut db, "select count(*) = 2 from outbox_tasks where aggregate_type = 'jobs'").await?;
    sql(&mut db, "update outbox_tasks set status = 'PENDING', queue = 'default'").await?;

    let relay = cli.relay()?;
    let is_asleep = "exists (select from pg_locks join pg_database d on d.oid = database \
                     where datname = current_database() and locktype = 'advisory')";
    until_true(&mut db, is_asleep).await?;
    delivers(&mut db, &relay).await?;
    until_true(&mut db, "select bool_and(status = 'PUBLISHED') from outbox_tasks").await?;
    ensure!(!relay.log().contains("ERROR"), "{}", relay.log());
    Ok(())
}
