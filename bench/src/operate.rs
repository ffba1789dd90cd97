//! The `operate` benchmark: measures how long the diagnostic commands and the web console take on a large table.

use std::net::TcpListener;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use outbox_tests::process::Relay;

use crate::engine::{Engine, Server};
use crate::report::Report;
use crate::token::Token;
use crate::workload::Workload;
use crate::{backlog, drain};

const START_TIMEOUT: Duration = Duration::from_secs(60);

/// The console caches the state of the queues for 2 seconds. Waiting longer makes each page read the database.
const CACHE_EXPIRY: Duration = Duration::from_millis(2100);

const DEAD_LETTERS: u32 = 2_000;

/// Three quarters of the `rows` are delivered, and the others are waiting or dead letters. No relay runs.
pub(crate) async fn run(engine: Engine, rows: u32, runs: u32) -> Result<Report> {
    let (server, directory, binary) = (Server::start(engine)?, tempfile::tempdir()?, drain::binary()?);
    let work = Workload { rows: rows / 4, keys: 5_000, payload: 200, batch: 500, runs };
    let database = backlog::with_retained_rows(&server, &work, rows - work.rows).await?;
    backlog::insert(engine, &database.url, &work).await?;
    backlog::fail_oldest(engine, &database.url, DEAD_LETTERS).await?;

    let config = directory.path().join("outbox.toml");
    let token = Token::new()?;
    let text = format!(
        "store.url = \"{}\"\nqueues.default.sink = \"out\"\nsinks.out.type = \"null\"\n\
         console.token_file = \"{}\"\n",
        database.url,
        token.path().display()
    );
    std::fs::write(&config, text)?;
    let outbox = |arguments: &str| -> Result<Vec<u8>> {
        let output =
            Command::new(&binary).arg("--config").arg(&config).args(arguments.split(' ')).output()?;
        ensure!(output.status.success(), "outbox {arguments}: {}", String::from_utf8_lossy(&output.stderr));
        Ok(output.stdout)
    };
    let newest: serde_json::Value = serde_json::from_slice(&outbox("list --limit 1 --format json")?)?;
    let id = newest[0]["id"].as_str().context("the table has no events")?;

    let mut report = Report::new(format!("{engine:?}: operator tools with {rows} rows, {runs} runs"));
    for command in ["status", "why", "why ID", "why Order/101", "show ID", "list"] {
        let time = |_| {
            let start = Instant::now();
            outbox(&command.replace("ID", id)).map(|_| milliseconds(start))
        };
        report.line(format!("`outbox {command}`"), "ms", (0..runs).map(time).collect::<Result<_>>()?);
    }

    let address = TcpListener::bind("127.0.0.1:0")?.local_addr()?.to_string();
    let arguments = ["--config", &config.to_string_lossy(), "console", "--listen", &address];
    let console = Relay::start_program(&binary, &arguments, &directory.path().join("console.log"))?;
    console.wait_for_log(&address, START_TIMEOUT).await?;
    outbox_sinks::install_crypto_provider();
    let client = reqwest::Client::builder().no_proxy().build()?;
    for page in [
        "/",
        "/failures",
        "/relays",
        "/audit",
        "/events",
        "/events?key=Order/101",
        "/events?key=Order/101&deep=yes",
        "/events?q=101",
        "/event/ID",
    ] {
        let mut times = Vec::new();
        for _ in 0..runs {
            tokio::time::sleep(CACHE_EXPIRY).await;
            let start = Instant::now();
            let url = format!("http://{address}{}", page.replace("ID", id));
            client.get(url).bearer_auth(token.value()).send().await?.error_for_status()?.bytes().await?;
            times.push(milliseconds(start));
        }
        report.line(format!("Page `{page}`"), "ms", times);
    }
    Ok(report)
}

fn milliseconds(start: Instant) -> f64 {
    start.elapsed().as_secs_f64() * 1000.0
}
