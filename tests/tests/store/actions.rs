//! Starts bulk actions for tests that need an unfinished one.

use outbox_store::{ActionLease, ActionStore, Change, NewAction, Store};
use uuid::Uuid;

pub(super) fn action_store(store: &dyn Store) -> &dyn ActionStore {
    store.admin().action_store()
}

/// Stores an action with this selection, and changes no event yet.
pub(super) async fn select(store: &dyn Store, change: &Change, ids: &[Uuid]) -> ActionLease {
    const RUNNER: i64 = 7;
    let action = NewAction {
        what: change.name().to_owned(),
        command: change.name().to_owned(),
        total: ids.len() as u64,
        ..NewAction::default()
    };
    let actions = action_store(store);
    let lease = ActionLease::new(actions.open_action(&action, RUNNER).await.expect("open"), RUNNER);
    assert!(actions.add_events(lease, ids, change).await.expect("select"));
    lease
}
