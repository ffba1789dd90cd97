//! Finds out whether the rows of a source reach the store. The evidence is the heartbeats, so this needs no access to the source.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::status::{MAX_IDLE_TIME, MAX_LISTED_TENANTS, RelayView, SourceReport};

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

/// The progress of the source and its tenants.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SourceProgress {
    /// The URL, without its secrets.
    pub url: String,
    pub progress: ReadProgress,
    /// The number of tenants, if a running process has found any.
    pub tenant_count: Option<usize>,
    /// Up to 20 stalled tenants, by name. It is empty if the whole source is stalled.
    pub stalled_tenants: Vec<(String, ReadProgress)>,
}

/// The progress of all readers of a source or a tenant.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReadProgress {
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
#[derive(Clone, Copy)]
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
        let (url, progress) = failing_url(&readers).unwrap_or_else(|| (url, ReadProgress::of(&readers)));
        let tenant_count = readers
            .iter()
            .filter(|reader| reader.is_alive)
            .filter_map(|reader| reader.report.tenant_count)
            .max();
        let stalled_tenants = if progress.stall.is_none() { stalled_tenants(&readers) } else { Vec::new() };
        Some(Self { url, progress, tenant_count, stalled_tenants })
    }

    pub fn is_stalled(&self) -> bool {
        self.progress.stall.is_some() || !self.stalled_tenants.is_empty()
    }
}

impl ReadProgress {
    fn of(readers: &[SourceReader<'_>]) -> Self {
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
        Self { idle_for, lag, error, stall }
    }
}

/// Returns a URL at which every reader fails, if there are several. Progress at another URL may concern another database.
fn failing_url(readers: &[SourceReader<'_>]) -> Option<(String, ReadProgress)> {
    let urls: BTreeSet<_> =
        readers.iter().filter(|reader| reader.is_alive).map(|reader| &reader.report.url).collect();
    urls.iter().filter(|_| urls.len() > 1).find_map(|url| {
        let readers: Vec<_> = readers.iter().filter(|reader| reader.report.url == **url).copied().collect();
        let progress = ReadProgress::of(&readers);
        (progress.stall == Some(SourceStall::Failing)).then(|| ((*url).clone(), progress))
    })
}

/// Applies the rules for a source to each tenant that a running process lists.
fn stalled_tenants(readers: &[SourceReader<'_>]) -> Vec<(String, ReadProgress)> {
    let listed = || readers.iter().filter(|reader| reader.is_alive).flat_map(|reader| &reader.report.tenants);
    let names: BTreeSet<&String> = listed().filter_map(|tenant| tenant.name.as_ref()).collect();
    let progress = names.into_iter().map(|name| {
        let is_failing =
            listed().any(|tenant| tenant.name.as_ref() == Some(name) && tenant.lease_holder.is_none());
        let reports: Vec<_> = readers
            .iter()
            .filter_map(|reader| Some((reader, tenant_report(reader.report, name, is_failing)?)))
            .collect();
        let readers: Vec<_> =
            reports.iter().map(|(reader, report)| SourceReader { report, ..**reader }).collect();
        (name.clone(), ReadProgress::of(&readers))
    });
    progress.filter(|(_, progress)| progress.stall.is_some()).take(MAX_LISTED_TENANTS).collect()
}

/// Returns what a process's report shows about a tenant. The process keeps up with one that it does not list, unless the list is
/// full. That is normal when processes stand by for each other's tenants, but it must not hide another process's failure.
fn tenant_report(source: &SourceReport, name: &str, is_failing: bool) -> Option<SourceReport> {
    if let Some(tenant) = source.tenants.iter().find(|tenant| tenant.name.as_deref() == Some(name)) {
        return Some(tenant.clone());
    }
    let is_unknown = is_failing && source.tenants.len() >= MAX_LISTED_TENANTS;
    let (running_seconds, idle_seconds) = (source.running_seconds, source.idle_seconds);
    // A process that cannot expand the pattern shows nothing about its tenants.
    (!is_unknown && source.error.is_none()).then(|| SourceReport {
        running_seconds,
        idle_seconds,
        ..SourceReport::default()
    })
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
