//! Tells a schedule that was removed from one whose processes are down. Only the latter catches up on its ticks.

use std::path::Path;

use outbox_schema::stable_hash;
use outbox_store::schedules::ScheduleStore;
use time::OffsetDateTime;
use tracing::info;

use super::peers::Peers;
use super::stored::{State, StoredSchedule, Unsaved};

/// How long a running process may take to fire a tick. Restoring a schedule must not take that tick away from it.
const FIRING_DELAY: time::Duration = time::Duration::seconds(2);

/// Identifies the configuration of a process across restarts and hosts, by its file and the queues that it serves.
#[derive(Clone, Debug)]
pub struct Source {
    id: String,
    /// The id without the queues that only schedules use. It stays the same when such a queue is deleted with its schedule.
    base_id: Option<String>,
    /// The name that a client's worker has given its engine.
    pub(super) application: Option<String>,
}

impl Source {
    /// Processes that run `once` also differ by host. They never run long enough to show that two configurations have one id.
    #[must_use]
    pub fn new<'a>(file: &Path, queues: impl IntoIterator<Item = &'a str>, once: bool) -> Self {
        Self { id: source_id(file, queues, once), base_id: None, application: None }
    }

    /// Identifies a client's worker, whose application's name takes the place of a file.
    #[must_use]
    pub fn of_application<'a>(name: &str, queues: impl IntoIterator<Item = &'a str>) -> Self {
        Self { application: Some(name.to_owned()), ..Self::new(Path::new(name), queues, false) }
    }

    /// Also identifies the configuration by `base`, which omits the queues that only schedules use.
    #[must_use]
    pub fn with_base(self, base: Self) -> Self {
        Self { base_id: Some(base.id), ..self }
    }

    /// Returns whether the last process that started with the schedule had this source.
    pub(super) fn owns(&self, state: &State) -> bool {
        let Some(id) = &state.source else { return false };
        *id == self.id || (state.source_base.is_some() && state.source_base == self.base_for(id))
    }

    /// Ties the base to an id, so that a stored base never counts for another source.
    fn base_for(&self, id: &str) -> Option<String> {
        self.base_id.as_ref().map(|base| format!("{base}/{id}"))
    }
}

fn source_id<'a>(file: &Path, queues: impl IntoIterator<Item = &'a str>, once: bool) -> String {
    let mut queues = Vec::from_iter(queues);
    queues.sort_unstable();
    let host = once.then(|| rustix::system::uname().nodename().to_string_lossy().into_owned());
    stable_hash(&file.to_string_lossy(), &serde_json::json!([queues, host]).to_string()).to_string()
}

/// Marks a schedule as removed, because its source has started without it.
pub(super) async fn mark_removed(
    store: &dyn ScheduleStore,
    stored: &mut StoredSchedule,
    now: OffsetDateTime,
) -> Result<(), Unsaved> {
    if !stored.state.is_source_ambiguous && !stored.is_removed() {
        stored.state.removed_at = Some(now);
        stored.save(store).await?;
        info!(schedule = stored.row.name, "a schedule was removed from the configuration");
    }
    Ok(())
}

/// Stops detecting the removal of a schedule if it still runs, although its source has long been running without it.
pub(super) async fn review(
    store: &dyn ScheduleStore,
    stored: &mut StoredSchedule,
    now: OffsetDateTime,
) -> Result<(), Unsaved> {
    if !stored.state.is_source_ambiguous && stored.is_attended(now) {
        (stored.state.is_source_ambiguous, stored.state.removed_at) = (true, None);
        stored.save(store).await?;
    }
    Ok(())
}

/// Records that a process of `source` has started with the schedule. If it was removed, it starts again now.
pub(super) async fn record_start(
    store: &dyn ScheduleStore,
    stored: &mut StoredSchedule,
    source: Option<&Source>,
    peers: &Peers,
    now: OffsetDateTime,
) -> Result<(), Unsaved> {
    let id = source.map(|source| source.id.clone());
    let base = source.and_then(|source| source.base_for(&source.id));
    let application = source.and_then(|source| source.application.clone());
    let state = &stored.state;
    if state.removed_at.is_none()
        && (&state.source, &state.source_base, &state.application) == (&id, &base, &application)
    {
        return Ok(());
    }
    let was_removed = stored.is_removed();
    if was_removed {
        stored.advance_to(if peers.is_running(&stored.row.name) { now - FIRING_DELAY } else { now });
        stored.state.in_force_since = Some(now);
    }
    (stored.state.source, stored.state.source_base, stored.state.removed_at) = (id, base, None);
    stored.state.application = application;
    stored.save(store).await?;
    if was_removed {
        info!(schedule = stored.row.name, "restored a removed schedule, without the ticks in between");
    }
    Ok(())
}
