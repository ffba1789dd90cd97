//! The other processes that have a schedule, according to their heartbeats.

use std::collections::BTreeMap;

use outbox_store::{RelayHeartbeat, Store, StoreError};
use serde::Deserialize;

use super::definition::ScheduleSummary;

/// The part of a heartbeat's report that is about schedules.
#[derive(Default, Deserialize)]
struct Report {
    schedules: BTreeMap<String, ScheduleSummary>,
}

/// The processes of the last day.
#[derive(Default)]
pub(super) struct Peers(Vec<(RelayHeartbeat, Report)>);

impl Peers {
    pub(super) async fn read(store: &dyn Store) -> Result<Self, StoreError> {
        let parse = |process: RelayHeartbeat| {
            let report = serde_json::from_str(&process.report).unwrap_or_default();
            (process, report)
        };
        Ok(Self(store.admin().relays().await?.into_iter().map(parse).collect()))
    }

    fn with(&self, schedule: &str) -> impl Iterator<Item = (&RelayHeartbeat, &ScheduleSummary)> {
        self.0.iter().filter_map(move |(process, report)| Some((process, report.schedules.get(schedule)?)))
    }

    pub(super) fn is_running(&self, schedule: &str) -> bool {
        self.with(schedule).any(|(process, _)| process.is_alive())
    }

    /// Returns whether every process with this definition has shut down.
    pub(super) fn have_left(&self, schedule: &str, definition: &ScheduleSummary) -> bool {
        // Without any heartbeat, the processes may be unable to write them.
        self.with(schedule).next().is_some()
            && self.with(schedule).all(|(process, other)| process.has_stopped || other != definition)
    }

    /// Works like [`Self::have_left`], but returns `false` while the first process with this definition has yet to write a heartbeat.
    pub(super) fn have_stopped(&self, schedule: &str, definition: &ScheduleSummary) -> bool {
        self.with(schedule).any(|(_, other)| other == definition) && self.have_left(schedule, definition)
    }

    /// Returns the latest definition without a version, as in the stored heartbeats of 0.1.1.
    pub(super) fn unversioned_definition(&self, schedule: &str) -> Option<&ScheduleSummary> {
        let unversioned = self.with(schedule).filter(|(_, definition)| definition.version.is_none());
        unversioned.max_by_key(|(process, _)| process.started_at).map(|(_, definition)| definition)
    }
}
