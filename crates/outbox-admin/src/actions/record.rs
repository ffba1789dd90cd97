//! Reads the stored records of bulk actions.

use anyhow::Context;
use outbox_store::{Action, AdminStore, Change, StoreError};
use uuid::Uuid;

use crate::command_line::CommandLine;

/// The events of an action. Each group of ids has its own change.
pub type Groups = Vec<(Change, Vec<Uuid>)>;

/// Returns the action with this number.
pub async fn find(admin: &dyn AdminStore, no: i64) -> anyhow::Result<Action> {
    let action = admin.action_store().action(no).await?;
    action.with_context(|| format!("there is no action {no}: see `{}`", CommandLine::new("actions")))
}

/// Returns the latest unfinished action that was started with this `command`.
pub async fn unfinished(admin: &dyn AdminStore, command: &str) -> Result<Option<Action>, StoreError> {
    Ok(admin.action_store().find_actions(i64::MAX, Some(command), 1).await?.pop())
}
