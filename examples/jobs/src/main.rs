//! An example application that books payments with background jobs. See `README.md`.

mod database;
mod ledger;

use anyhow::{Context, Result, bail};
use outbox_worker::{Queue, Worker};
use tokio::signal::ctrl_c;
use tokio::signal::unix::{SignalKind, signal};

use crate::database::Pool;

#[tokio::main]
async fn main() -> Result<()> {
    tracing_subscriber::fmt().with_writer(std::io::stderr).with_env_filter("warn,outbox_worker=info").init();
    let url = std::env::var("JOBS_DATABASE_URL").unwrap_or_else(|_| "sqlite://jobs.db".to_owned());
    let args: Vec<String> = std::env::args().skip(1).collect();
    match args.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        [] => {
            let pool = database::open(&url).await?;
            for (account, cents) in [("alice", 5000), ("bob", 700), ("alice", -1200)] {
                ledger::pay(&pool, account, cents).await?;
            }
            worker(&url, pool).await?.run_once().await?;
        }
        ["pay", account, cents] => {
            let cents = cents.parse().context("CENTS must be a whole number")?;
            ledger::pay(&database::open(&url).await?, account, cents).await?;
        }
        ["work"] => {
            let mut sigterm = signal(SignalKind::terminate())?;
            let shutdown = async {
                tokio::select! { _ = sigterm.recv() => {}, _ = ctrl_c() => {} }
            };
            worker(&url, database::open(&url).await?).await?.run(shutdown).await?;
        }
        _ => bail!("usage: jobs [pay ACCOUNT CENTS | work]"),
    }
    Ok(())
}

async fn worker(url: &str, pool: Pool) -> Result<Worker<Pool>> {
    Ok(Worker::connect(url)
        .await?
        .state(pool)
        .queue(Queue::new("ledger").concurrency(4).handle(ledger::book))
        .queue(Queue::new("mail").handle(ledger::send_receipt)))
}
