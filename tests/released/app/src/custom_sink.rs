//! Runs a `CustomSink` in a `Program` and in an embedded relay, using only the API released at c840a1a1.

use std::path::Path;
use std::process::{Command, ExitCode};
use std::sync::Arc;
use std::time::Duration;

use outbox_relay::settings::{Backoff, Envelope, QueueSettings};
use outbox_relay::sink::{
    duration, into_sink, CheckSummary, CustomSink, ErrorKind, Event, Header, Message, Secret, SendError,
};
use outbox_relay::{Program, Relay};
use outbox_schema::NewEvent;
use outbox_store::{Address, Database, QueuePolicy};
use sqlx::SqlitePool;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use crate::{tell, Result, HANG_TIMEOUT, HOUR};

const CONFIGURATION: &str = r#"
http.listen = "off"
sinks.app = { type = "full", access_key = "open sesame", timeout = "30m" }
queues.default = { sink = "app", destination = "orders", lease = "3h", publish_timeout = "1h" }
"#;

/// Implements only the required methods.
struct MinimalSink;

impl outbox_sinks::custom::CustomSink for MinimalSink {
    async fn send(&self, _: &Message<'_>) -> Result<Option<String>, SendError> {
        Ok(Some("minimal".into()))
    }

    async fn check(&self) -> Result<CheckSummary, SendError> {
        Ok(CheckSummary::new("responds"))
    }
}

#[derive(serde::Deserialize, serde::Serialize)]
struct Options {
    #[serde(skip_serializing)]
    access_key: Secret,
    #[serde(with = "duration")]
    timeout: Duration,
}

/// Implements every method.
struct FullSink(Options);

impl CustomSink for FullSink {
    async fn send(&self, message: &Message<'_>) -> Result<Option<String>, SendError> {
        let event: &Event = message.event;
        let _: Vec<(Header, &str)> = message.parts().collect();
        let destination = message
            .destination
            .as_ref()
            .ok_or_else(|| SendError::new(ErrorKind::Server, "no destination"))?;
        Ok(Some(format!("{destination} {}", event.aggregate_id)))
    }

    async fn check(&self) -> Result<CheckSummary, SendError> {
        Ok(CheckSummary::new("the broker responds").with_warning("the broker has no replica"))
    }

    async fn authenticate(&self) -> Result<(), String> {
        (self.0.access_key.expose() == "open sesame").then_some(()).ok_or_else(|| "wrong key".into())
    }

    fn concurrency(&self) -> u32 {
        2
    }

    fn request_timeout(&self) -> Option<Duration> {
        Some(self.0.timeout)
    }

    fn needs_destination(&self) -> bool {
        true
    }

    fn validate_destination(&self, _: &str) -> Result<(), String> {
        Ok(())
    }

    async fn look_up(&self, destination: &str) -> Result<Option<CheckSummary>, SendError> {
        Ok(Some(CheckSummary::new(format!("{destination} exists"))))
    }

    fn order_warning(&self, destination: &str) -> Option<String> {
        Some(format!("{destination} keeps no order"))
    }
}

/// Runs the `outbox` program with the sink type `full`.
pub fn program() -> ExitCode {
    Program::new().sink("full", |options| Ok::<_, String>(FullSink(options))).run()
}

pub async fn run(folder: &Path) -> Result {
    let (database, url) =
        (outbox_sqlite::Config::default(), outbox_sqlite::url_of_file(&folder.join("custom.db")));
    let store = database.open(&Address { url: url.clone(), read_again: None }, "custom", true).await?;
    store.migrate().await?;

    database.enqueue(&url, NewEvent::new("Order", "101").json_text("1")).await?;
    let configuration = folder.join("custom.toml");
    std::fs::write(&configuration, format!("store.url = '{url}'{CONFIGURATION}"))?;
    let mut command = Command::new(std::env::current_exe()?);
    command.env_clear().arg("--config").arg(configuration).args(["run", "--once"]);
    is!(command.output()?, output if output.status.success());

    eq!((MinimalSink.concurrency(), MinimalSink.request_timeout()), (64, None));
    database.enqueue(&url, NewEvent::new("Order", "102").json_text("2")).await?;
    let relay = Relay::builder("custom", store.clone())
        .sink("app", into_sink("minimal", MinimalSink)?, Envelope::Raw)
        .queue(QueueSettings {
            policy: Arc::new(QueuePolicy { lease: HOUR * 3, ..QueuePolicy::named("default") }),
            sink: "app".into(),
            destination: None,
            publish_timeout: HOUR,
            retry: Backoff::default(),
        })
        .claim_interval("default", Duration::ZERO)
        .build()?;
    timeout(HANG_TIMEOUT, relay.run_once(CancellationToken::new())).await??;
    store.close().await;

    let pool = SqlitePool::connect(&url).await?;
    let receipts = sqlx::query_scalar::<_, String>("SELECT receipt FROM outbox_tasks ORDER BY seq");
    eq!(receipts.fetch_all(&pool).await?, ["orders 101", "minimal"]);
    pool.close().await;
    Ok(())
}
