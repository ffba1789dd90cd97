//! `outbox dev`: a self-contained demo that writes sample events to SQLite and delivers them to the terminal.

mod orders;
mod repair;
mod sink;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use anyhow::Context;
use clap::Args;
use outbox_admin::command_line::shell::quote;
use outbox_sqlite::{SqliteOptions, SqliteStore, url_of_file};
use outbox_store::{Change, QueuePolicy, SchemaState, Store};
use tempfile::TempDir;
use tokio::sync::mpsc;
use tokio_util::sync::CancellationToken;

use crate::cli::shared::failure::Failure;
use crate::cli::shared::{database, out, signals};
use crate::config::format::QueueOptions;
use crate::settings::{Backoff, Envelope, QueueSettings};
use crate::{Relay, text};
use orders::Orders;
use sink::{Committed, DevSink};

/// The demo uses the default queue, so that `outbox enqueue` works without `--queue`.
const QUEUE: &str = "default";
const SINK: &str = "terminal";

#[derive(Debug, Args)]
pub(crate) struct DevArgs {
    /// SQLite file to use and keep afterwards [default: a temporary file]
    #[arg(long, value_name = "PATH")]
    pub(crate) file: Option<PathBuf>,

    /// Stop after this many deliveries
    #[arg(long, value_name = "N")]
    pub(crate) count: Option<u64>,
}

/// Runs `outbox dev`.
pub(crate) async fn dev(args: DevArgs) -> Result<(), Failure> {
    let demo = DemoDatabase::new(args.file)?;
    let shutdown = signals::shutdown()?;
    let store = open(&demo.file).await?;
    let orders = Orders::open(&demo.file)?;
    explain(&demo)?;
    let committed = Committed::default();
    let (rejected, rejections) = mpsc::unbounded_channel();
    let sink = DevSink::new(committed.clone(), args.count, rejected, shutdown.clone());
    let relay = build_relay(store.clone(), sink).map_err(anyhow::Error::msg)?;
    let producer = tokio::spawn(produce(orders, committed, shutdown.clone()));
    let mut dead = Vec::new();
    let repairs = shutdown.run_until_cancelled(repair::repair(&*store, rejections, &mut dead));
    let relaying = async {
        let _end = shutdown.clone().drop_guard();
        relay.run(shutdown.clone()).await
    };
    let (ended, repaired) = tokio::join!(relaying, repairs);
    let produced = producer.await.context("the demo's order writer failed")?;
    if !dead.is_empty() {
        // Retry the event that failed on purpose, so that a database kept with `--file` has no leftover dead
        // letter.
        store.admin().change(&Change::Retry, &dead, None).await?;
    }
    store.close().await;
    ended?;
    produced?;
    repaired.unwrap_or(Ok(()))?;
    out::single_line_note(demo.exit_message());
    Ok(())
}

/// The demo's database file. If the file is temporary, dropping this struct deletes it.
struct DemoDatabase {
    file: PathBuf,
    temporary: Option<TempDir>,
}

impl DemoDatabase {
    fn new(file: Option<PathBuf>) -> anyhow::Result<Self> {
        if let Some(file) = file {
            let file = text::expand_home(file);
            let file = std::path::absolute(&file)
                .with_context(|| format!("cannot use --file {}", file.display()))?;
            return Ok(Self { file, temporary: None });
        }
        let directory = tempfile::Builder::new().prefix("outbox-dev-").tempdir();
        let directory =
            directory.context("cannot create a temporary directory; choose a file with --file PATH")?;
        Ok(Self { file: directory.path().join("outbox.db"), temporary: Some(directory) })
    }

    fn exit_message(&self) -> String {
        match self.temporary {
            Some(_) => "Stopped. Removing the temporary database.".to_owned(),
            None => format!("Stopped. The database was kept at {}.", self.file.display()),
        }
    }
}

async fn open(file: &Path) -> anyhow::Result<Arc<dyn Store>> {
    let options =
        SqliteOptions { create: true, ..SqliteOptions::new(file, format!("dev-{}", std::process::id())) };
    let store = SqliteStore::open(options).await?;
    if let SchemaState::Newer { applied, known } = store.schema_state().await? {
        return Err(database::newer(applied, known));
    }
    store.migrate().await?;
    Ok(Arc::new(store))
}

fn build_relay(store: Arc<dyn Store>, sink: DevSink) -> Result<Relay, String> {
    let queue = QueueSettings {
        policy: Arc::new(QueuePolicy::named(QUEUE)),
        sink: SINK.to_owned(),
        destination: None,
        publish_timeout: QueueOptions::default().publish_timeout,
        retry: Backoff::default(),
    };
    Relay::builder("dev", store).sink(SINK, Arc::new(sink), Envelope::Raw).queue(queue).build()
}

/// Prints commands to try next. They use this program's full path, because `outbox` may not be on the `PATH`.
fn explain(demo: &DemoDatabase) -> Result<(), Failure> {
    let program = std::env::current_exe().unwrap_or_else(|_| PathBuf::from("outbox"));
    let program = quote(&program.to_string_lossy());
    let url = quote(&url_of_file(&demo.file));
    out::line(format_args!(
        "\
This demo writes an order and its event in one transaction every second. The relay delivers the
events to this terminal. One event fails on purpose and is then retried.

Try these commands in a second terminal:

  export OUTBOX_STORE__URL={url}
  {program} enqueue --aggregate-type Order --aggregate-id 1 --event-type OrderPaid --payload '{{\"paid\": true}}'
  {program} status
  {program} pause default
  {program} resume default
  {program} failed list

Press Ctrl-C to stop.
"
    ))
}

/// Writes one order per second until `shutdown`. An error stops the whole demo.
async fn produce(orders: Orders, committed: Committed, shutdown: CancellationToken) -> anyhow::Result<()> {
    let result = orders.write_until(&shutdown, &committed).await;
    shutdown.cancel();
    result
}
