//! The handlers that `clients/tests/worker.py` describes.

use std::path::Path;
use std::time::Duration;

use anyhow::anyhow;
use outbox_schema::{NewEvent, Outbox};
use outbox_worker::{Job, JobArgs, JobError, Queue};
use serde::Deserialize;
use serde_json::value::RawValue;
use sqlx::{Connection, PgConnection, SqliteConnection};
use tracing::info;

const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// The database of the jobs.
#[derive(Clone, Deserialize)]
pub(crate) struct Location {
    pub(crate) url: String,
    pub(crate) schema: Option<String>,
}

/// Builds the queue, with a job type for each handler. Every type accepts any JSON payload.
macro_rules! queue {
    (|$job:ident, $database:ident| $($job_type:literal => $body:expr,)+) => {{
        let queue = Queue::new("mail");
        $(let queue = {
            #[derive(Deserialize)]
            struct Args(Box<RawValue>);
            impl JobArgs for Args {
                const TYPE: &str = $job_type;
                const QUEUE: &str = "mail";
            }
            impl AsRef<str> for Args {
                fn as_ref(&self) -> &str {
                    self.0.get()
                }
            }
            queue.handle(async |$job: Job<Args>, $database: Location| {
                let _ = (&$job, &$database);
                $body
            })
        };)+
        queue
    }};
}

pub(crate) fn queue() -> Queue<Location> {
    queue! { |job, database|
        "show" => { show(&job); Ok(()) },
        "succeed" => Ok(()),
        "fail" => Err(format!("Error: broken \0 {}", "é".repeat(2_000_000)).into()),
        "fail_with_cause" => Err(anyhow!("connection refused").context("cannot send the mail").into()),
        "permanent" => Err(JobError::permanent("no such user")),
        "snooze" => Err(JobError::snooze_with_reason(Duration::from_hours(1), "the mail server is down")),
        "wait" => wait(&job).await,
        "poll" => { poll(&job, || job.is_cancelled()).await; Ok(()) },
        "work" => { poll(&job, || false).await; Ok(()) },
        "hang" => { block(&job); Ok(()) },
        "ignore_cancellation" => { block(&job); Ok(()) },
        "copy" => copy(&job, &database).await,
        "copy_without_commit" => copy(&job, &database).await,
        "copy_and_wait" => { copy(&job, &database).await?; wait(&job).await },
        "work_and_copy" => { poll(&job, || false).await; copy(&job, &database).await },
    }
}

fn show<T>(job: &Job<T>) {
    let Job { queue, event_type, aggregate_type, aggregate_id, attempt, max_attempts, lost_count, .. } = job;
    let tenant = &job.headers["tenant"];
    info!(
        "{queue} {event_type} {aggregate_type} {aggregate_id} {tenant} {attempt} {max_attempts} {lost_count}"
    );
    info!("created {}.{}", job.created_at.unix_timestamp(), job.created_at.millisecond());
}

fn is_released<T>(job: &Job<T>) -> bool {
    Path::new(&job.id.to_string()).exists()
}

fn block<T>(job: &Job<T>) {
    info!("started {}", job.id);
    while !is_released(job) {
        std::thread::sleep(POLL_INTERVAL);
    }
}

async fn poll<T>(job: &Job<T>, is_cancelled: impl Fn() -> bool) {
    info!("started {}", job.id);
    while !is_released(job) {
        if is_cancelled() {
            return info!("cancelled {}", job.id);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

async fn wait<T>(job: &Job<T>) -> Result<(), JobError> {
    tokio::select! {
        biased;
        () = job.cancelled() => {
            info!("cancelled {}", job.id);
            Err("interrupted".into())
        }
        () = poll(job, || false) => Ok(()),
    }
}

async fn copy<T: AsRef<str>>(job: &Job<T>, database: &Location) -> Result<(), JobError> {
    let event = NewEvent::keyless().queue("copies").event_type("copy").json_text(job.args.as_ref());
    let outbox = database.schema.as_deref().map(Outbox::in_schema).transpose()?.unwrap_or_default();
    macro_rules! copy_with {
        ($connection:ty) => {{
            let mut connection = <$connection>::connect(&database.url).await?;
            let mut transaction = connection.begin().await?;
            outbox.enqueue(&mut transaction, event).await?;
            job.ack(&mut transaction).await.inspect_err(|error| info!(%error, "ack failed"))?;
            if job.event_type != "copy_without_commit" {
                transaction.commit().await?;
            }
        }};
    }
    if database.url.starts_with("sqlite") {
        copy_with!(SqliteConnection);
    } else {
        copy_with!(PgConnection);
    }
    Ok(())
}
