//! Starts the relay's tasks, stops the relay if one of them fails, and performs the graceful shutdown.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{anyhow, bail};
use futures_util::future::join_all;
use outbox_runtime::jobs::dispatch::DispatchTasks;
use outbox_runtime::process::database_errors::{SWEEPING, is_transient};
use outbox_runtime::process::database_replaced;
use outbox_runtime::schedule::{ScheduleError, Scheduler};
use outbox_store::StoreError;
use outbox_sweeper::{SweepRequests, Sweeper};
use tokio::task::{Id, JoinError, JoinSet};
use tokio::time::{Instant, sleep, sleep_until, timeout, timeout_at};
use tokio_util::sync::CancellationToken;
use tracing::{debug, info, warn};

use super::heartbeat::Heartbeats;
use super::relay::{DrainReport, Drained, Drains, Relay};
use super::{jobs, monitor};
use crate::config::error::ConfigError;
use crate::metrics;
use crate::pipeline::availability::operator_retry::watch_retries;
use crate::pipeline::delivery::claim_loop::{Mode, QueueEnd, QueueLoop, loop_name};
use crate::pipeline::state::Shared;
use crate::pipeline::store_backoff;

/// The grace period divided by this number is reserved for recording results, after unfinished sends are abandoned.
const SETTLE_RESERVE_DIVISOR: u32 = 4;

/// How long the due ticks may delay the start of an engine that keeps running.
const FIRST_TICKS_TIMEOUT: Duration = Duration::from_secs(10);

const SWEEPER: &str = "sweeper";
const SCHEDULER: &str = "scheduler";
const REGISTERING: &str = "registering queues";

/// How a task ended.
enum TaskEnd {
    Queue { queue: String, sink: String, end: QueueEnd },
    Service,
}

struct Tasks {
    set: JoinSet<anyhow::Result<TaskEnd>>,
    names: HashMap<Id, String>,
    queues_left: usize,
    /// Stops the current queue loops.
    stop_queues: CancellationToken,
    sweeper: SweepRequests,
    report: DrainReport,
}

impl Relay {
    /// Delivers events until `shutdown` is cancelled. The relay then settles or requeues its in-flight events
    /// within the grace period.
    ///
    /// If the database or a sink is unavailable, the relay waits for it to recover.
    ///
    /// # Errors
    /// Returns an error if the database is not set up correctly, workers are serving one of the queues, a
    /// background task fails, or shutdown exceeds the grace period.
    pub async fn run(self, shutdown: CancellationToken) -> anyhow::Result<()> {
        let mode = if self.drains.is_some() { Mode::UntilDrain } else { Mode::Forever };
        supervise(self, mode, shutdown).await.map(|_| ())
    }

    /// Delivers all events that are due, and returns once they are settled.
    ///
    /// # Errors
    /// Returns the same errors as [`Relay::run`], and also fails if the database is unreachable.
    pub async fn run_once(self, shutdown: CancellationToken) -> anyhow::Result<Drained> {
        self.drain(shutdown).await.map(|report| report.drained)
    }

    /// Works like [`Relay::run_once`], and also returns the errors of misconfigured queues.
    pub(crate) async fn drain(self, shutdown: CancellationToken) -> anyhow::Result<DrainReport> {
        supervise(self, Mode::Once, shutdown).await
    }
}

async fn supervise(relay: Relay, mode: Mode, shutdown: CancellationToken) -> anyhow::Result<DrainReport> {
    metrics::describe();
    for name in relay.shared.sinks.keys() {
        metrics::sink_up(name, true);
        relay.shared.health.sink_breaker(name, None);
    }
    let Some(registered) = shutdown.run_until_cancelled(register(&relay, mode)).await else {
        return Ok(DrainReport::default());
    };
    let dispatch = registered?;
    let mut scheduler =
        Scheduler::new(Arc::clone(&relay.shared.store), &relay.schedules, relay.schedule_source.clone())
            .await;
    // A drain must include the events of due ticks, but a schedule that fails must not hold up other events.
    let fired =
        shutdown.run_until_cancelled(fire_first_ticks(&relay, &mut scheduler, mode)).await.transpose();
    if let Err(taken @ ScheduleError::Taken { .. }) = fired {
        return Err(ConfigError::from(taken.to_string()).into());
    }
    let mut tasks =
        Tasks::start(&relay, if relay.drain_gate.is_some() { Mode::UntilDrain } else { mode }, dispatch);
    if mode == Mode::Forever {
        let stop = relay.shared.stop.clone();
        tasks.spawn(SCHEDULER.to_owned(), async move {
            stop.run_until_cancelled(scheduler.run()).await;
            Ok(TaskEnd::Service)
        });
    }
    let mut heartbeats = Heartbeats::new(&relay);
    info!(relay = relay.shared.name, queues = relay.queues.len() + relay.job_queues.len(), "relay started");
    let _ = relay.started.set(());
    let work = async {
        match (relay.drains.clone(), &relay.drain_gate) {
            (Some(drains), _) => tasks.serve_drains(&relay, drains, fired.as_ref().err()).await?,
            (None, Some(gate)) => {
                tokio::select! {
                    result = tasks.watch(Mode::UntilDrain) => result?,
                    _ = gate.wait() => tasks.drain(&relay).await?,
                }
            }
            (None, None) => tasks.watch(mode).await?,
        }
        tasks.sweep(&relay).await
    };
    let sinks = relay.shared.sinks.values().map(Arc::as_ref).collect();
    let result = tokio::select! {
        () = shutdown.cancelled() => Ok(()),
        result = work => result,
        lost = database_replaced(relay.shared.store.as_ref()) => Err(lost.into()),
        () = heartbeats.run() => Ok(()),
        () = watch_retries(relay.shared.store.as_ref(), sinks) => Ok(()),
    };
    let deadline = Instant::now() + relay.shutdown_grace;
    let ended = tasks.shut_down(&relay.shared, relay.shutdown_grace, deadline).await;
    // These run side by side, so that a server that does not respond cannot use up the time of the others.
    let (delivered, (), ()) = tokio::join!(
        heartbeats.send_final(deadline),
        close_sinks(&relay.shared, deadline),
        export_spans(&relay.shared, deadline)
    );
    result.and(ended)?;
    fired?;
    info!(relay = relay.shared.name, delivered, "relay stopped");
    Ok(tasks.report)
}

async fn fire_first_ticks(relay: &Relay, scheduler: &mut Scheduler, mode: Mode) -> Result<(), ScheduleError> {
    if mode != Mode::Forever {
        return scheduler.fire_due().await;
    }
    if relay.client_worker.is_none() || relay.schedules.is_empty() {
        return Ok(());
    }
    // A client's worker must learn at its start that a schedule is taken. The scheduler's task retries and logs other failures.
    match timeout(FIRST_TICKS_TIMEOUT, scheduler.fire_due()).await {
        Ok(Err(taken @ ScheduleError::Taken { .. })) => Err(taken),
        _ => Ok(()),
    }
}

async fn close_sinks(shared: &Shared, deadline: Instant) {
    let closing = shared.sinks.values().map(|sink| async move {
        if timeout_at(deadline, sink.sink.close()).await.is_err() {
            warn!(sink = sink.name, "timed out closing the sink");
        }
    });
    join_all(closing).await;
}

async fn export_spans(shared: &Shared, deadline: Instant) {
    if let Some(tracer) = &shared.tracer {
        tracer.shut_down(deadline.saturating_duration_since(Instant::now())).await;
    }
}

/// Registers the queues and declares their policies. A conflict with another process is a [`ConfigError`].
async fn register(relay: &Relay, mode: Mode) -> anyhow::Result<Option<DispatchTasks>> {
    let shared = &relay.shared;
    let pushed: Vec<&str> = relay.queues.iter().map(|queue| queue.name()).collect();
    loop {
        let error = match shared.store.register_queues(&pushed).await {
            Ok(()) => match jobs::declare(relay, &pushed).await {
                Ok(tasks) => {
                    store_backoff::succeeded(&shared.health, REGISTERING, "");
                    return Ok(tasks);
                }
                Err(StoreError::Unfit(conflict)) => return Err(ConfigError::from(conflict).into()),
                Err(error) => error,
            },
            Err(error) => error,
        };
        let retry = store_backoff::failed(&shared.health, REGISTERING, "", &error);
        if !is_transient(&error) || (mode == Mode::Once && store_backoff::should_abort_drain(&retry)) {
            return Err(error.into());
        }
        sleep(retry.pause).await;
    }
}

impl Tasks {
    fn start(relay: &Relay, mode: Mode, dispatch: Option<DispatchTasks>) -> Self {
        let (sweeper, sweeping) = start_sweeper(relay);
        let mut tasks = Self {
            set: JoinSet::new(),
            names: HashMap::new(),
            queues_left: 0,
            stop_queues: CancellationToken::new(),
            sweeper,
            report: DrainReport::default(),
        };
        tasks.start_queues(relay, mode);
        let served = relay.queues.iter().map(|queue| queue.name().to_owned()).collect();
        let (shared, source) = (Arc::clone(&relay.shared), relay.source.clone());
        tasks.spawn(monitor::NAME.to_owned(), async move {
            // A query on an unresponsive connection can take longer than the grace period.
            shared.abort.run_until_cancelled(monitor::run(Arc::clone(&shared), served, source)).await;
            Ok(TaskEnd::Service)
        });
        tasks.spawn(SWEEPER.to_owned(), sweeping);
        if let Some(dispatch) = dispatch {
            let dispatching = jobs::run(relay, dispatch);
            tasks.spawn(jobs::NAME.to_owned(), async move {
                dispatching.await;
                Ok(TaskEnd::Service)
            });
        }
        tasks
    }

    fn start_queues(&mut self, relay: &Relay, mode: Mode) {
        (self.queues_left, self.stop_queues) = (relay.queues.len(), relay.shared.stop.child_token());
        // All loops must exist before one runs, because a drain waits for those with fan-out.
        let create = |queue| QueueLoop::new(Arc::clone(&relay.shared), queue, mode, self.stop_queues.clone());
        let loops: Vec<_> = relay.queues.iter().cloned().map(create).collect();
        for (queue, queue_loop) in relay.queues.iter().zip(loops) {
            let (name, sink) = (queue.name().to_owned(), queue.sink.name.clone());
            self.spawn(loop_name(&name), async move {
                let end = queue_loop.run().await?;
                Ok(TaskEnd::Queue { queue: name, sink, end })
            });
        }
    }

    /// Drains the queues at each request, and keeps delivering in between. Returns only if a task fails.
    async fn serve_drains(
        &mut self,
        relay: &Relay,
        mut drains: Drains,
        schedule_error: Option<&ScheduleError>,
    ) -> anyhow::Result<()> {
        loop {
            tokio::select! {
                result = self.watch(Mode::UntilDrain) => return result,
                Ok(()) = drains.requests.changed() => {}
            }
            let Some(request) = *drains.requests.borrow_and_update() else { continue };
            self.drain(relay).await?;
            let swept = self.sweep(relay).await;
            let report = std::mem::take(&mut self.report);
            let error =
                schedule_error.map(ToString::to_string).or_else(|| drains.source_error.get().cloned());
            let result = swept.and(error.map_or(Ok(report), |error| Err(anyhow!(error))));
            (drains.on_drained)(request, result);
            self.start_queues(relay, Mode::UntilDrain);
        }
    }

    /// Replaces the running queue loops with ones that end when their queue is drained, and waits for those.
    async fn drain(&mut self, relay: &Relay) -> anyhow::Result<()> {
        self.stop_queues.cancel();
        self.watch(Mode::Once).await?;
        self.start_queues(relay, Mode::Once);
        self.watch(Mode::Once).await
    }

    /// Ends a drain with a whole sweep of every queue, because a short run exits before the regular rounds get far.
    async fn sweep(&mut self, relay: &Relay) -> anyhow::Result<()> {
        self.sweeper.sweep_once().await;
        // The sweep may have requeued events or unblocked keys.
        if self.report.drained.is_complete() {
            self.drain(relay).await?;
        }
        jobs::sweep_once(relay).await
    }

    fn spawn(&mut self, name: String, task: impl Future<Output = anyhow::Result<TaskEnd>> + Send + 'static) {
        let handle = self.set.spawn(task);
        self.names.insert(handle.id(), name);
    }

    /// Waits until a task fails or, in [`Mode::Once`], until all queue loops have finished.
    async fn watch(&mut self, mode: Mode) -> anyhow::Result<()> {
        while mode != Mode::Once || self.queues_left > 0 {
            let Some(joined) = self.set.join_next_with_id().await else { break };
            let end = self.record_exit(joined)?;
            if mode != Mode::Once || matches!(end, TaskEnd::Service) {
                bail!("a background task exited unexpectedly");
            }
        }
        Ok(())
    }

    /// Records that a task has exited. If the task failed, returns an error with the task's name.
    fn record_exit(
        &mut self,
        joined: Result<(Id, anyhow::Result<TaskEnd>), JoinError>,
    ) -> anyhow::Result<TaskEnd> {
        let (id, result) = match joined {
            Ok((id, result)) => (id, result),
            Err(error) => (error.id(), Err(anyhow!("{error}"))),
        };
        let name = self.names.remove(&id).unwrap_or_default();
        let end = result.map_err(|error| error.context(format!("{name} failed")))?;
        debug!(name, "task exited");
        if let TaskEnd::Queue { queue, sink, end } = &end {
            self.queues_left -= 1;
            if matches!(end, QueueEnd::SinkDown | QueueEnd::Misconfigured(_)) {
                self.report.drained.blocked.push((queue.clone(), sink.clone()));
            }
            if let QueueEnd::Misconfigured(error) = end {
                self.report.misconfigured.insert(queue.clone(), error.clone());
            }
        }
        Ok(end)
    }

    /// Stops claiming and waits for all tasks. Unfinished sends are abandoned before the grace period
    /// ends at `deadline`, which leaves time to settle their batches.
    async fn shut_down(&mut self, shared: &Shared, grace: Duration, deadline: Instant) -> anyhow::Result<()> {
        shared.stop.cancel();
        let abort_at = deadline - grace / SETTLE_RESERVE_DIVISOR;
        let mut result = Ok(());
        while !self.set.is_empty() {
            tokio::select! {
                joined = self.set.join_next_with_id() => {
                    let Some(joined) = joined else { break };
                    result = result.and(self.record_exit(joined).map(|_| ()));
                }
                () = sleep_until(abort_at), if !shared.abort.is_cancelled() => shared.abort.cancel(),
                () = sleep_until(deadline) => {
                    let mut left: Vec<_> = self.names.values().map(String::as_str).collect();
                    left.sort_unstable();
                    let left = left.join(", ");
                    self.set.shutdown().await;
                    bail!("tasks did not stop within the grace period of {grace:?}: {left}; their in-flight events will be requeued when the lease expires");
                }
            }
        }
        result
    }
}

fn start_sweeper(
    relay: &Relay,
) -> (SweepRequests, impl Future<Output = anyhow::Result<TaskEnd>> + Send + use<>) {
    let shared = Arc::clone(&relay.shared);
    let policies = relay.queues.iter().map(|queue| Arc::clone(&queue.settings.policy)).collect();
    let allowance = relay.sweeper.interval * 2 + shared.store.longest_call();
    let health = Arc::clone(&shared.health);
    let mut sweeper = Sweeper::new(Arc::clone(&shared.store), policies, relay.sweeper.clone())
        .on_result(move |queue, error| health.record_operation(SWEEPING, queue, error));
    (sweeper.accept_requests(), async move {
        shared.health.record_progress(SWEEPER, allowance);
        let stop = shared.stop.clone();
        sweeper.run(stop, move || shared.health.record_progress(SWEEPER, allowance)).await;
        Ok(TaskEnd::Service)
    })
}
