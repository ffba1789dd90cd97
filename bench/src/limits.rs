//! The `limits` benchmark: measures how closely three processes per queue keep to `rate_limit`. All queues run at once.

use std::fmt::Write as _;
use std::sync::OnceLock;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use outbox_tests::harness::{PostgresHarness, SqlHarness, SqliteHarness};
use outbox_tests::postgres::{Options, Postgres};
use outbox_tests::process::Relay;
use tempfile::TempDir;
use tokio::time::sleep;

use crate::drain;
use crate::engine::Engine;
use crate::report::Report;

const PROCESSES: usize = 3;

/// The time for the processes to start and use up the first burst.
const WARM_UP: Duration = Duration::from_secs(5);

const SINK: &str = "sink = \"null\"";
const WORKERS: &str = "workers = true";

/// The name, rate per second and other settings of each queue.
const QUEUES: [(&str, u64, &str); 6] = [
    ("push-slow", 1, SINK),
    ("push", 100, SINK),
    ("push-fast", 2000, SINK),
    ("push-unordered", 500, "sink = \"null\"\nordering = \"none\""),
    ("jobs-slow", 1, WORKERS),
    ("jobs", 100, WORKERS),
];

pub(crate) async fn run(engine: Engine, seconds: u64) -> Result<Report> {
    let directory = TempDir::new()?;
    let (url, database): (_, Box<dyn SqlHarness>) = match engine {
        Engine::Postgres => {
            static SERVER: OnceLock<Postgres> = OnceLock::new();
            let server = Postgres::start(Options::installed()?)?;
            let harness = PostgresHarness::new(SERVER.get_or_init(|| server)).await;
            (harness.url().to_owned(), Box::new(harness))
        }
        Engine::Sqlite => {
            let harness = SqliteHarness::new().await;
            (format!("sqlite://{}", harness.path().display()), Box::new(harness))
        }
    };
    let mut text = format!(
        "store.url = \"{url}\"\nhttp.listen = \"off\"\nworkers.listen = \"off\"\nsinks.null.type = \"null\"\n"
    );
    let mut commands = vec![vec!["run"]];
    for (queue, rate, settings) in QUEUES {
        writeln!(text, "[queues.{queue}]\nrate_limit = \"{rate}/s\"\n{settings}")?;
        // The backlog is large enough to show a rate that is too high.
        let rows = rate * (seconds + WARM_UP.as_secs()) * 3 / 2;
        let insert = format!(
            "INSERT INTO outbox_tasks (queue, aggregate_type, aggregate_id, payload)
             WITH RECURSIVE numbers (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM numbers WHERE n < {rows})
             SELECT '{queue}', 'Order', CAST(n % 5000 AS TEXT), '{{}}' FROM numbers"
        );
        database.sql(&insert).await;
        commands
            .extend((settings == WORKERS).then(|| vec!["work", queue, "--concurrency", "4", "--", "true"]));
    }
    let config = directory.path().join("outbox.toml");
    std::fs::write(&config, text)?;
    let (binary, config) = (drain::binary()?, config.to_string_lossy());
    let mut processes = Vec::new();
    for command in commands.iter().cycle().take(PROCESSES * commands.len()) {
        let log = directory.path().join(format!("{}.log", processes.len()));
        let arguments = [&["--config", &*config], &command[..]].concat();
        processes.push(Relay::start_program(&binary, &arguments, &log)?);
    }

    sleep(WARM_UP).await;
    let before = delivered(&*database).await?;
    sleep(Duration::from_secs(seconds)).await;
    let after = delivered(&*database).await?;
    for process in &mut processes {
        ensure!(process.try_status()?.is_none(), "a process has exited: {}", process.log());
    }
    let mut report = Report::new(format!("{engine:?}: {PROCESSES} processes per queue, {seconds} s"));
    for (((queue, limit, _), (start, first)), (end, last)) in QUEUES.into_iter().zip(before).zip(after) {
        let rate = (last - first) / (end - start).as_secs_f64();
        report.ratio(format!("{queue}: delivery rate / limit of {limit}/s"), &[rate], &[limit as f64]);
    }
    Ok(report)
}

/// Returns the number of delivered events in each queue, with the time at which they were counted.
async fn delivered(database: &dyn SqlHarness) -> Result<Vec<(Instant, f64)>> {
    let mut counts = Vec::new();
    for (queue, ..) in QUEUES {
        let count = format!(
            "SELECT CAST(count(*) AS TEXT) FROM outbox_tasks WHERE queue = '{queue}' AND status = 'PUBLISHED'"
        );
        counts.push((Instant::now(), database.texts(&count).await.concat().parse()?));
    }
    Ok(counts)
}
