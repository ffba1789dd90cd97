//! Finds out whether the rows of a source reach the store. The evidence is the heartbeats, so this needs no access to the source.

use std::time::Duration;

use crate::status::{RelayView, SourceReport};

/// A source is stalled if no process has completed a turn for this long. Taking over from a dead process takes less time.
const MAX_IDLE_TIME: Duration = Duration::from_secs(30);

/// What the caller of a survey knows about the source.
#[derive(Clone, Copy, Debug, Default)]
pub enum OwnSource<'a> {
    /// Its configuration has none.
    #[default]
    None,
    /// Its configuration has this URL.
    Configured(&'a str),
    /// It reads the source, and may not have written a heartbeat yet.
    Reading(&'a SourceReport),
}

/// The progress of all readers of the source.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SourceProgress {
    /// The URL, without its secrets.
    pub url: String,
    /// The time since any process completed a turn, if one is known to have done so.
    pub idle_for: Option<Duration>,
    /// The age of the first uncopied row.
    pub lag: Duration,
    /// The latest error, preferably of a running process.
    pub error: Option<String>,
    pub stall: Option<SourceStall>,
}

/// The reason why a source is stalled.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SourceStall {
    NoReader,
    /// A process is running, but its turns fail or do not end.
    Failing,
    /// This process has the lease, but completes no turns for this store.
    LeaseHeldBy(String),
    /// Copying is slower than the application's inserts.
    Behind,
}

/// One process that has a source.
struct SourceReader<'a> {
    report: &'a SourceReport,
    is_alive: bool,
    silent_for: Duration,
}

impl SourceProgress {
    /// Returns `None` if the store has no source.
    pub fn of(own: OwnSource<'_>, processes: &[RelayView]) -> Option<Self> {
        let mut readers = readers(own, processes);
        readers.sort_by_key(|reader| (!reader.is_alive, reader.silent_for));
        let url = match own {
            OwnSource::Configured(url) => url.to_owned(),
            OwnSource::None if !processes.iter().any(|process| needs_source(process, processes)) => {
                return None;
            }
            OwnSource::None | OwnSource::Reading(_) => readers.first()?.report.url.clone(),
        };
        let idle_times = readers.iter().filter_map(|reader| {
            Some(Duration::from_secs(reader.report.idle_seconds?).saturating_add(reader.silent_for))
        });
        let idle_for = idle_times.min();
        let running: Vec<_> =
            readers.iter().filter(|reader| reader.is_alive).map(|reader| reader.report).collect();
        let error = match running.is_empty() {
            true => readers.first().and_then(|reader| reader.report.error.clone()),
            false => running.iter().find_map(|report| report.error.clone()),
        };
        let is_moving = idle_for.is_some_and(|idle| idle < MAX_IDLE_TIME)
            || running.iter().any(|report| is_starting(report));
        let stall = match running.iter().find_map(|report| report.lease_holder.clone()) {
            _ if is_moving => running.iter().any(|report| is_behind(report)).then_some(SourceStall::Behind),
            _ if running.is_empty() => Some(SourceStall::NoReader),
            Some(holder) if error.is_none() => Some(SourceStall::LeaseHeldBy(holder)),
            _ => Some(SourceStall::Failing),
        };
        let lag = Duration::from_secs(running.iter().map(|report| report.lag_seconds).max().unwrap_or(0));
        Some(Self { url, idle_for, lag, error, stall })
    }
}

fn readers<'a>(own: OwnSource<'a>, processes: &'a [RelayView]) -> Vec<SourceReader<'a>> {
    let of_process = |process: &'a RelayView| {
        let report = process.report.source.as_ref()?;
        Some(SourceReader { report, is_alive: process.is_alive(), silent_for: process.heartbeat.silent_for })
    };
    let mut readers: Vec<_> = processes.iter().filter_map(of_process).collect();
    if let OwnSource::Reading(report) = own {
        readers.push(SourceReader { report, is_alive: true, silent_for: Duration::ZERO });
    }
    readers
}

/// Returns whether the process shows that the store has a source. A stopped one does until it has been replaced, so that the
/// remaining workers report the death of the only reader, but removing `[source]` ends the reports.
fn needs_source(process: &RelayView, processes: &[RelayView]) -> bool {
    let replaces = |other: &RelayView| {
        other.is_alive()
            && other.is_worker() == process.is_worker()
            && other.heartbeat.started_at > process.heartbeat.started_at
    };
    process.report.source.is_some() && (process.is_alive() || !processes.iter().any(replaces))
}

/// A new process may have to wait for the lease of its predecessor.
fn is_starting(report: &SourceReport) -> bool {
    report.error.is_none() && report.running_seconds < MAX_IDLE_TIME.as_secs()
}

fn is_behind(report: &SourceReport) -> bool {
    report.earlier_lag_seconds.is_some_and(|earlier| report.lag_seconds >= earlier)
}

#[cfg(test)]
#[path = "source_tests.rs"]
mod tests;
