//! `outbox work`: runs a command for each job in a queue.
//!
//! `outbox-runtime` handles claims, heartbeats, timeouts, the commands and the shutdown. This module configures it.

mod args;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use anyhow::{Context, anyhow};
use outbox_admin::format::counted;
use outbox_admin::work::secrets;
use outbox_admin::work::warnings::{self, QueueWarning};
use outbox_runtime::jobs::command::{CommandExecutor, Program};
use outbox_runtime::jobs::runner::{Executor, QueueRunner, RunError, Runner};
use outbox_store::{Store, StoreError};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;
use tracing::{info, warn};

pub(crate) use self::args::WorkArgs;
use super::health_server;
use super::source::{SourceTask, beside, interrupted};
use crate::cli::shared::failure::Failure;
use crate::cli::shared::{database, signals};
use crate::config::{ConfigError, ResolvedConfig, host_and_pid, sink_types};
use crate::health::Health;
use crate::http;

/// How long a shutdown waits for the reader of the worker's output.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(2);

/// How long a worker waits for a program that a deployment may be replacing. It then exits, so that its supervisor
/// and `outbox check` report the problem.
const OUTAGE_TIMEOUT: Duration = Duration::from_secs(60);

/// The same limit with `--once`, whose caller is waiting for the result.
const ONCE_OUTAGE_TIMEOUT: Duration = Duration::from_secs(10);

/// Runs `outbox work`.
pub(crate) async fn work(settings: &ResolvedConfig, args: WorkArgs) -> Result<(), Failure> {
    reject_sink_queue(settings, &args.queue)?;
    database::check_files(&settings.store)?;
    let program = Program::new(&args.command).map_err(ConfigError::from)?;
    let outage_timeout = if args.once { ONCE_OUTAGE_TIMEOUT } else { OUTAGE_TIMEOUT };
    let source_url = settings.source.as_ref().map_or("", |source| source.url.expose());
    let secrets = secrets::collect(
        &[settings.store.url.expose(), source_url],
        std::env::vars_os(),
        args.hide_secrets,
        |path| sink_types::may_be_secret(&BTreeMap::new(), path),
    );
    let executor = CommandExecutor::new(program, secrets, args.timeout, outage_timeout);
    let executor = Arc::new(executor.context("cannot start the threads that serve commands")?);
    let shutdown = signals::shutdown_with(kill_commands(Arc::clone(&executor)))?;
    let result = serve(settings, &args, &executor, &shutdown).await;
    if args.once {
        shutdown.run_until_cancelled(executor.flush()).await;
    }
    let _ = timeout(FLUSH_TIMEOUT, executor.flush()).await;
    match executor.take_failure() {
        None => result,
        // A supervisor may not restart a worker after a configuration error, but the program may come back.
        Some(failure) if !failure.was_never_usable && !args.once => {
            Err(anyhow::Error::msg(failure.message).into())
        }
        Some(failure) => Err(ConfigError::from(failure.message).into()),
    }
}

fn reject_sink_queue(settings: &ResolvedConfig, name: &str) -> Result<(), ConfigError> {
    let Some(queue) = settings.queues.iter().find(|queue| queue.policy.name == name) else { return Ok(()) };
    Err(ConfigError::from(format!(
        "cannot work on queue {name:?}: it is configured with sink {:?}. Check the queue's name, or replace its \
         `sink` with `workers = true`",
        queue.sink
    )))
}

async fn kill_commands(executor: Arc<CommandExecutor>) {
    let _ = timeout(signals::FORCED_FLUSH_TIMEOUT, executor.flush()).await;
    executor.kill_before_exit();
}

async fn serve(
    settings: &ResolvedConfig,
    args: &WorkArgs,
    executor: &Arc<CommandExecutor>,
    shutdown: &CancellationToken,
) -> Result<(), Failure> {
    let health = Arc::new(Health::default());
    let _server = match args.metrics.as_deref() {
        None | Some("off") => None,
        Some(address) => Some(serve_health(settings, address, Arc::clone(&health)).await?),
    };
    let store = database::open_lazily(settings).await?;
    let runner = runner(settings, args, Arc::clone(executor), health, shutdown.clone());
    let failed_attempts = Arc::clone(&runner.queues[0].failed_attempts);
    let result = run_jobs(settings, args, &store, runner, shutdown).await;
    store.close().await;
    result?;
    match failed_attempts.load(Ordering::Relaxed) {
        count @ 1.. if args.fail_on_error => {
            let attempts = counted(count, "attempt");
            Err(anyhow!("{attempts} failed in queue {:?}: see the errors above", args.queue).into())
        }
        _ => Ok(()),
    }
}

async fn run_jobs(
    settings: &ResolvedConfig,
    args: &WorkArgs,
    store: &Arc<dyn Store>,
    mut runner: Runner,
    shutdown: &CancellationToken,
) -> Result<(), Failure> {
    let limit = database::WaitLimit::of_command(args.once);
    if !database::wait_until_ready(settings, store, limit, shutdown).await? {
        return Ok(interrupted(settings.source.as_ref(), args.once)?);
    }
    let queue = args.queue.as_str();
    match shutdown
        .run_until_cancelled(warnings::check(&**store, &settings.configured(), queue))
        .await
        .flatten()
    {
        Some(QueueWarning::Paused { fix }) => warn!(queue, fix, "the queue is paused, so no job will start"),
        Some(QueueWarning::SimilarName { similar }) => {
            warn!(queue, similar, "creating a job queue, although one with a similar name exists");
        }
        None => {}
    }
    // The runner opens connections of its own. A SQLite store stays open, to detect that its files are replaced.
    if settings.store.engine == "postgres" && settings.source.is_none() {
        store.close().await;
    }
    let (source_task, name) = (SourceTask::of(settings), runner.name.clone());
    runner.source = source_task.as_ref().map(|task| Arc::clone(&task.status));
    let jobs = async {
        if let Some(task) = source_task.as_ref().filter(|_| args.once)
            && shutdown.run_until_cancelled(task.backlog_copied.wait()).await.is_none()
        {
            return Ok(());
        }
        run_queue(&args.queue, store, runner, shutdown).await
    };
    beside(source_task.as_ref(), &**store, &name, args.once, shutdown, jobs).await
}

async fn run_queue(
    queue: &str,
    store: &Arc<dyn Store>,
    runner: Runner,
    shutdown: &CancellationToken,
) -> Result<(), Failure> {
    match runner.run(Arc::clone(store), shutdown.clone()).await {
        // A restart fixes a replaced database file, but not a conflict over the queue's policy.
        Err(RunError::Store(StoreError::Unfit(conflict))) if store.in_place().is_ok() => {
            Err(ConfigError::from(conflict).into())
        }
        result => Ok(result.with_context(|| format!("cannot work on queue {queue:?}"))?),
    }
}

/// Serves health checks and metrics until the handle is dropped, so that they stay available during a shutdown.
async fn serve_health(
    settings: &ResolvedConfig,
    address: &str,
    health: Arc<Health>,
) -> anyhow::Result<AbortOnDropHandle<anyhow::Result<()>>> {
    let listener = http::bind_as("--metrics", address).await?;
    info!(address = %listener.local_addr()?, "listening: /livez /readyz /metrics");
    health_server::serve(listener, settings.store.name.as_deref(), health, &CancellationToken::new())
        .map(AbortOnDropHandle::new)
}

fn runner(
    settings: &ResolvedConfig,
    args: &WorkArgs,
    executor: Arc<CommandExecutor>,
    health: Arc<Health>,
    shutdown: CancellationToken,
) -> Runner {
    let run_job: Executor = Arc::new(move |job, control| {
        let (executor, shutdown) = (Arc::clone(&executor), shutdown.clone());
        Box::pin(async move { executor.run(&job, &control, &shutdown).await })
    });
    let mut queue = QueueRunner::new(args.queue.clone(), run_job);
    queue.policy = settings.job_queues.get(&args.queue).cloned().unwrap_or_default();
    queue.concurrency = args.concurrency.into();
    queue.lease = args.lease;
    queue.timeout = args.timeout;
    let mut runner = Runner::new(process_name(&settings.relay), vec![queue]);
    runner.table_check = Some(outbox_admin::adoption::is_broken);
    runner.schedules.clone_from(&settings.schedules);
    runner.schedule_file.clone_from(&settings.file);
    runner.grace = args.grace;
    runner.once = args.once;
    runner.sweeper = settings.sweeper();
    runner.on_heartbeat = Box::new(move |allowance, error| {
        // The loop has the same name as in a relay's `/livez`.
        health.record_progress("signs", allowance);
        health.with_database_errors(|errors| errors.set_connection(error.map_or(Ok(()), Err)));
    });
    runner
}

/// Uses `relay.name` only as a prefix, because a relay and several workers may share one configuration file.
fn process_name(relay: &str) -> String {
    let unique = host_and_pid();
    if relay == unique { unique } else { format!("{relay}-{unique}") }
}
