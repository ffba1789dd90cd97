//! Applies a change as a durable action: in small batches, and with other processes taking over at random.

use outbox_store::{ActionLease, ActionState, ActionUpdate, Change, NewAction};
use rand::RngExt;
use uuid::Uuid;

use super::case::Case;

impl Case<'_> {
    /// Returns the number of changed events.
    pub(super) async fn run_action(&mut self, change: &Change, ids: &[Uuid]) -> u64 {
        let store = self.relays[0].store.admin().action_store();
        let new = NewAction {
            what: change.kind().recorded().name().to_owned(),
            total: ids.len() as u64,
            ..NewAction::default()
        };
        let mut lease = ActionLease::new(store.open_action(&new, 0).await.expect("open"), 0);
        for ids in ids.chunks(self.rng.random_range(1..=ids.len())) {
            assert!(store.add_events(lease, ids, change).await.expect("add events"));
        }
        let (mut left, mut changed) = (new.total, 0);
        while left > 0 {
            if self.rng.random_bool(0.3) {
                let old = lease;
                lease.runner = self.rng.random();
                assert!(store.update_action(lease, &ActionUpdate::TakeOver).await.expect("take over"));
                assert_eq!(
                    store.apply_next(old, 1).await.expect("apply"),
                    None,
                    "the old lease is still valid"
                );
            }
            let limit = self.rng.random_range(1..=ids.len() as u32);
            let counts = store.apply_next(lease, limit).await.expect("apply").expect("the lease is valid");
            assert_eq!(counts.0, left.min(limit.into()));
            (left, changed) = (left - counts.0, changed + counts.1);
        }
        assert!(store.update_action(lease, &ActionUpdate::Finish).await.expect("finish"));
        let action = store.action(lease.no).await.expect("read").expect("the action exists");
        assert_eq!(
            (action.state, action.events, action.skipped),
            (ActionState::Done, changed, new.total - changed)
        );
        changed
    }
}
