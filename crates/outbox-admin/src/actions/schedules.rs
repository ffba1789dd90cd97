//! Pauses, resumes and runs schedules.

use anyhow::Context;
use outbox_runtime::schedule::control;
use outbox_store::Store;
use outbox_store::schedules::NewRun;

use crate::action_kind::{ActionKind, ScheduleAction};

/// Pauses or resumes a schedule on behalf of `who`. Returns the number of the entry in the audit log.
pub async fn set_paused(store: &dyn Store, name: &str, paused: bool, who: &str) -> anyhow::Result<i64> {
    let action = if paused { ScheduleAction::Pause } else { ScheduleAction::Resume };
    control::set_paused(store.schedules(), name, paused).await.with_context(|| failure(action, name))?;
    record(store, action, name, who).await
}

/// Enqueues an extra run on behalf of `who`. Returns it with the number of the entry in the audit log.
pub async fn run_now(store: &dyn Store, name: &str, who: &str) -> anyhow::Result<(NewRun, i64)> {
    let action = ScheduleAction::Run;
    let run = control::run_now(store.schedules(), name).await.with_context(|| failure(action, name))?;
    Ok((run, record(store, action, name, who).await?))
}

fn failure(action: ScheduleAction, name: &str) -> String {
    format!("cannot {} schedule {name:?}", action.verb())
}

async fn record(store: &dyn Store, action: ScheduleAction, name: &str, who: &str) -> anyhow::Result<i64> {
    let recorded = store.admin().begin_action(who, ActionKind::Schedule(action).name(), name).await;
    recorded.with_context(|| {
        format!(
            "the request to {} schedule {name:?} took effect, but is missing from the audit log",
            action.verb()
        )
    })
}
