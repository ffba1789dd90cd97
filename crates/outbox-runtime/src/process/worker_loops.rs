//! The heartbeat and gauge loops of a worker process. A relay has its own, which also cover its sinks.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use outbox_store::Store;
use parking_lot::Mutex;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use tracing::debug;

use super::gauges::{Gauges, POLL_INTERVAL, Polled, store_up};
use super::heartbeat::{HEARTBEAT_INTERVAL, HeartbeatWriter};
use crate::schedule::{ScheduleSummary, ValidSchedule};
use crate::stalls::TableCheck;
use crate::status::{Activity, DatabaseErrorReport, RelayReport, SourceStatus};

/// The delay of the first poll, which lets it see the first heartbeat and spares very short runs the queries.
const FIRST_POLL_DELAY: Duration = Duration::from_millis(500);

/// The delay of an early heartbeat, which lets it report a short burst of jobs at once.
const DEBOUNCE_DELAY: Duration = Duration::from_secs(1);

/// The settings of a worker process that its loops need.
pub(crate) struct WorkerProcess<'a> {
    pub(crate) name: &'a str,
    pub(crate) schedules: &'a [ValidSchedule],
    pub(crate) table_check: Option<TableCheck>,
    pub(crate) source: Option<Arc<SourceStatus>>,
}

/// Writes this process's heartbeats to `outbox_relays` until `stop`, and then a final one. `on_heartbeat` gets the error
/// of each regular heartbeat, or `None` if it was written.
pub(crate) async fn run_worker_loops(
    store: &dyn Store,
    WorkerProcess { name, schedules, table_check, source }: WorkerProcess<'_>,
    activity: &Activity,
    database_errors: impl Fn() -> Vec<DatabaseErrorReport>,
    on_heartbeat: impl Fn(Option<&str>),
    stop: &CancellationToken,
) {
    let (mut writer, polled) = (HeartbeatWriter::new(name), Mutex::new(Polled::default()));
    let mut report = RelayReport {
        is_worker: true,
        schedules: ScheduleSummary::by_name(schedules),
        ..RelayReport::default()
    };
    let update = |report: &mut RelayReport| {
        let polled = polled.lock();
        activity.report(&mut report.queues, &polled.stats);
        report.database_errors = database_errors();
        report.source = source.as_deref().map(SourceStatus::report);
        report.observations.clone_from(&polled.observations);
    };
    let heartbeats = async {
        loop {
            // The process is itself the worker, so it is listed even while it requests no jobs.
            activity.queues().for_each(|queue| activity.worker_seen(queue, name));
            update(&mut report);
            writer.send(store, &report).await;
            on_heartbeat(writer.error());
            writer.purge_history_if_due(store).await;
            let early = async {
                tokio::select! {
                    () = activity.changed() => {}
                    () = SourceStatus::changed(source.as_deref()) => {}
                }
                sleep(DEBOUNCE_DELAY).await;
            };
            if stop.run_until_cancelled(timeout(HEARTBEAT_INTERVAL, early)).await.is_none() {
                return;
            }
        }
    };
    let gauges = Gauges::new(BTreeSet::new(), table_check).with_source(source.clone());
    // A heartbeat in progress is not cancelled, because it could still overwrite the final one.
    tokio::join!(heartbeats, stop.run_until_cancelled(poll(store, gauges, &polled)));
    update(&mut report);
    writer.send_final(store, &report).await;
}

/// Updates the gauges and `latest` until the future is dropped.
async fn poll(store: &dyn Store, mut gauges: Gauges, latest: &Mutex<Polled>) {
    sleep(FIRST_POLL_DELAY).await;
    loop {
        let polled = gauges.poll(store).await;
        store_up(polled.is_ok());
        match polled {
            Ok(polled) => *latest.lock() = polled,
            Err(error) => debug!(%error, "cannot read queue statistics"),
        }
        sleep(POLL_INTERVAL).await;
    }
}
