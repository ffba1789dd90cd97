//! An example order service and a consumer that tracks account balances, connected by the outbox.
//!
//! `service` writes each order and its event in one transaction. The relay delivers the events, `sources`
//! reads them from a broker, and `balances` applies each one once. `demo` runs everything together.

mod balances;
mod database;
mod demo;
mod event;
mod service;
mod sources;

use std::io::{self, IsTerminal};

use anyhow::{Context, Result};
use clap::{Parser, Subcommand};
use tokio::net::TcpListener;
use tokio::signal::unix::{SignalKind, signal};
use tracing_subscriber::EnvFilter;

use crate::balances::Balances;
use crate::demo::Demo;
use crate::sources::{Address, Subscription};

/// An example order service and a consumer that tracks account balances, connected by the outbox
#[derive(Debug, Parser)]
struct Arguments {
    #[command(subcommand)]
    command: Command,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Run the HTTP order service (create the outbox tables first with `outbox migrate up`)
    Serve {
        /// The service's database: sqlite://FILE or postgres://…
        #[arg(long, env = "DATABASE_URL", hide_env_values = true)]
        database: String,
        #[arg(long, default_value = "127.0.0.1:8080")]
        listen: String,
    },
    /// Consume order events and update account balances
    Consume {
        /// The consumer's own database: sqlite://FILE or postgres://…
        #[arg(long, env = "DATABASE_URL", hide_env_values = true)]
        database: String,
        /// Event source: file:PATH, kafka://HOST:PORT, amqp://…, redis://…, nats://…, or http://LISTEN:PORT
        /// to receive webhooks
        #[arg(long)]
        from: Address,
        #[command(flatten)]
        subscription: Subscription,
        /// Apply duplicate deliveries too, to demonstrate how they corrupt the balances
        #[arg(long)]
        without_deduplication: bool,
    },
    /// Run the service, a relay and a consumer, simulate a crash, and verify the balances
    Demo(Demo),
}

#[tokio::main]
async fn main() -> Result<()> {
    let filter = EnvFilter::try_from_default_env().unwrap_or_else(|_| EnvFilter::new("info,sqlx=warn"));
    tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_writer(io::stderr)
        .with_ansi(io::stderr().is_terminal())
        .init();
    let command = run(Arguments::parse().command);
    let mut terminated = signal(SignalKind::terminate())?;
    let mut interrupted = signal(SignalKind::interrupt())?;
    // A signal cancels work in progress. This is safe because uncommitted transactions roll back.
    tokio::select! {
        result = command => result,
        _ = terminated.recv() => Ok(()),
        _ = interrupted.recv() => Ok(()),
    }
}

async fn run(command: Command) -> Result<()> {
    match command {
        Command::Serve { database, listen } => {
            let service = service::open(&database).await?;
            let listener =
                TcpListener::bind(&listen).await.with_context(|| format!("cannot listen on {listen}"))?;
            tracing::info!(address = %listener.local_addr()?, "accepting orders");
            Ok(axum::serve(listener, service).await?)
        }
        Command::Consume { database, from, subscription, without_deduplication } => {
            let balances = Balances::open(&database, !without_deduplication).await?;
            let mut source = from.open(&subscription).await?;
            tracing::info!(?subscription, "keeping balances");
            sources::consume(source.as_mut(), &balances).await
        }
        Command::Demo(demo) => demo.run().await,
    }
}
