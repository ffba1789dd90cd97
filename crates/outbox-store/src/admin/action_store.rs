//! The storage of bulk actions. An action records its selection first, and then works through it in batches. Each batch
//! changes its events and advances the action in one transaction, so no event is changed twice.

use std::time::Duration;

use async_trait::async_trait;
use uuid::Uuid;

use crate::{Action, ActionState, Change, StoreError};

/// How long an action counts as running after its process last renewed the lease. A cancel or a move holds its queues for as long.
pub const ACTION_LEASE: Duration = Duration::from_secs(5);

/// A bulk action that is about to start.
#[derive(Clone, Debug, Default)]
pub struct NewAction {
    /// See [`Action::who`].
    pub who: String,
    /// The name of the [`Change`].
    pub what: String,
    /// See [`Action::filter`].
    pub filter: String,
    /// Identifies the command, so that running it again resumes the action.
    pub command: String,
    /// The number of selected events, including `skipped`.
    pub total: u64,
    /// The number of events that are skipped from the start, and whose ids are therefore not stored.
    pub skipped: u64,
    /// The time per event, if the rate is limited.
    pub interval: Option<Duration>,
}

/// Identifies an action and the process that works on it. A lease becomes invalid when another process takes over.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ActionLease {
    /// The action's number.
    pub no: i64,
    /// A random fencing token.
    pub runner: i64,
}

impl ActionLease {
    /// Creates a lease, which is not valid until the store has recorded it.
    #[must_use]
    pub fn new(no: i64, runner: i64) -> Self {
        Self { no, runner }
    }
}

/// A change to the state of an unfinished action.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ActionUpdate {
    /// Makes the lease valid, and invalidates any other.
    TakeOver,
    /// Extends the lease by [`ACTION_LEASE`].
    Renew,
    /// Stops working on the action, which can be resumed.
    Interrupt,
    /// Like `Interrupt`, but records an error.
    Fail(String),
    /// Ends the action after its last batch.
    Finish,
    /// Ends the action and deletes the rest of its selection, even if another process is working on it.
    Abort,
    /// Ends the action with an error, before it has changed any event.
    Reject(String),
}

impl ActionUpdate {
    /// Returns whether the update applies only with a valid lease.
    #[must_use]
    pub fn needs_lease(&self) -> bool {
        !matches!(self, Self::TakeOver | Self::Abort)
    }

    /// Returns whether the action can be resumed afterwards.
    #[must_use]
    pub fn keeps_selection(&self) -> bool {
        !matches!(self, Self::Finish | Self::Abort | Self::Reject(_))
    }

    /// Returns the action's new state.
    #[must_use]
    pub fn state(&self) -> ActionState {
        match self {
            Self::TakeOver | Self::Renew => ActionState::Running,
            Self::Interrupt | Self::Abort => ActionState::Interrupted,
            Self::Fail(_) | Self::Reject(_) => ActionState::Failed,
            Self::Finish => ActionState::Done,
        }
    }

    /// Returns the error to record.
    #[must_use]
    pub fn error(&self) -> Option<&str> {
        match self {
            Self::Fail(error) | Self::Reject(error) => Some(error),
            _ => None,
        }
    }
}

/// The operations behind bulk actions. The methods that return `false` or `None` do so if the lease is not valid, or
/// if the action is done, was aborted or has expired.
#[async_trait]
pub trait ActionStore: Send + Sync {
    /// Adds a running action to the audit log, and returns its number.
    async fn open_action(&self, action: &NewAction, runner: i64) -> Result<i64, StoreError>;

    /// Stops claims from `queues` for a move, and renews the lease. From the move's first changed event to its last batch, the hold
    /// outlasts the lease, because a key's events are then in two queues. If the lease expires before that, it becomes invalid.
    async fn hold_queues(&self, lease: ActionLease, queues: &[String]) -> Result<bool, StoreError>;

    /// Corrects the counts of [`NewAction`] before any event is added.
    async fn set_total(&self, lease: ActionLease, total: u64, skipped: u64) -> Result<bool, StoreError>;

    /// Appends events to the selection, which protects them from retention, and renews the lease. The total grows if necessary.
    /// If the action is a cancel, relays claim nothing from their queues while it runs.
    async fn add_events(&self, lease: ActionLease, ids: &[Uuid], change: &Change)
    -> Result<bool, StoreError>;

    /// Changes up to `limit` of the remaining events. Returns how many were processed and how many of those were changed,
    /// or `None` if none are left.
    async fn apply_next(&self, lease: ActionLease, limit: u32) -> Result<Option<(u64, u64)>, StoreError>;

    /// Records the progress of an action that stores no selection. The counts are added even if the lease is not valid.
    async fn add_progress(
        &self,
        lease: ActionLease,
        processed: u64,
        changed: u64,
    ) -> Result<bool, StoreError>;

    /// Changes the state of an unfinished action.
    async fn update_action(&self, lease: ActionLease, update: &ActionUpdate) -> Result<bool, StoreError>;

    /// Returns the events that an action has yet to change, in order, each with its target queue.
    async fn remaining_events(&self, no: i64) -> Result<Vec<(Uuid, Option<String>)>, StoreError>;

    /// Returns up to `limit` audit log entries with a number up to `newest`, newest first. If `command` is set, returns
    /// only the unfinished actions of that command.
    async fn find_actions(
        &self,
        newest: i64,
        command: Option<&str>,
        limit: u32,
    ) -> Result<Vec<Action>, StoreError>;

    /// Records the id of a form that is about to be carried out. Returns `false` if it is already recorded.
    async fn claim_form(&self, id: Uuid) -> Result<bool, StoreError>;

    /// Records the page that shows a form's result. `None` removes the form's id, so that it can be claimed again.
    async fn finish_form(&self, id: Uuid, result: Option<&str>) -> Result<(), StoreError>;

    /// Returns the page that shows a form's result, if one is recorded.
    async fn form_result(&self, id: Uuid) -> Result<Option<String>, StoreError>;
}

impl dyn ActionStore + '_ {
    /// Returns the audit log entry with this number.
    pub async fn action(&self, no: i64) -> Result<Option<Action>, StoreError> {
        Ok(self.find_actions(no, None, 1).await?.pop().filter(|action| action.no == no))
    }
}
