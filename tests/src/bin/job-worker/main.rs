//! A worker that runs scripted jobs. Usage: `job-worker URL NAME CONCURRENCY [RELAY_ADDRESS]...`.
//!
//! With relay addresses, it gets its jobs from their HTTP API. Otherwise it uses `outbox-worker`.

mod http;
mod script;

use std::time::Duration;

use anyhow::{Result, bail};
use outbox_tests::scripted_job::ScriptedJob;
use outbox_worker::{Job, JobArgs, JobError, Queue, Worker};
use tokio::signal::unix::{SignalKind, signal};

use self::script::{Ack, Application, Outcome, SNOOZE_DELAY};

const SWEEP_INTERVAL: Duration = Duration::from_millis(500);

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    tracing_subscriber::fmt().with_ansi(false).init();
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let [url, name, concurrency, relays @ ..] = &arguments[..] else {
        bail!("usage: job-worker URL NAME CONCURRENCY [RELAY_ADDRESS]...");
    };
    let (application, concurrency) = (Application::new(url, name)?, concurrency.parse()?);
    let mut terminate = signal(SignalKind::terminate())?;
    if relays.is_empty() {
        let worker = Worker::connect(url).await?.name(name).sweep_interval(SWEEP_INTERVAL);
        let queue = Queue::new(ScriptedJob::QUEUE).concurrency(concurrency).handle(handle);
        worker.state(application).queue(queue).run(terminate.recv()).await?;
    } else {
        for _ in 0..concurrency {
            tokio::spawn(http::work(application.clone(), relays.to_vec()));
        }
        terminate.recv().await;
    }
    Ok(())
}

async fn handle(job: Job<ScriptedJob>, application: Application) -> Result<(), JobError> {
    match application.run(&job.args, Ack::Library(&job)).await {
        Outcome::Ack => Ok(()),
        Outcome::Nack { error, permanent: false } => Err(error.into()),
        Outcome::Nack { error, permanent: true } => Err(JobError::permanent(error)),
        Outcome::Snooze => Err(JobError::snooze(SNOOZE_DELAY)),
    }
}
