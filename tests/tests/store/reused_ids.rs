//! Tests that a new event inherits nothing from a deleted event with the same id, as with a reused idempotency key.

use std::sync::Arc;
use std::time::Duration;

use outbox_store::{ActionLease, AdminStore, CANCELLED, Change, QueuePolicy};
use outbox_sweeper::{Sweeper, SweeperSettings};
use outbox_tests::contract::{NewRow, Relay, insert, retry, row};
use outbox_tests::harness::{SqlHarness, SqliteHarness};
use uuid::Uuid;

use super::actions::{action_store, select};
use super::engines::{on_each_engine, on_each_postgres};

const DAY: Duration = Duration::from_hours(24);

/// The id of the event that stays in the table.
const KEPT: Uuid = Uuid::from_u128(1);
/// The id that a new event takes over.
const REUSED: Uuid = Uuid::from_u128(2);

/// Two events with every kind of history: a failed attempt, a replay, and a place in an unfinished copy.
struct History {
    relay: Relay,
    replay: i64,
    copy: ActionLease,
}

fn event(id: Uuid, label: &str) -> NewRow {
    NewRow { id, ..row(label, label) }
}

impl History {
    async fn record(h: &dyn SqlHarness) -> Self {
        insert(h, &[event(KEPT, "kept"), event(REUSED, "old")]).await;
        let mut relay = Relay::new(h, 10).await;
        let claim = relay.rows().await;
        relay.settle_all(&claim, retry()).await;
        h.make_due(&[]).await;
        assert_eq!(relay.drain().await.len(), 2);
        let admin = relay.store.admin();
        let replay = admin.begin_action("anna", "replay", "").await.expect("begin");
        assert_eq!(admin.change(&Change::Replay, &[KEPT, REUSED], Some(replay)).await.expect("replay"), 2);
        assert_eq!(relay.drain().await.len(), 2);
        let copy = select(&*relay.store, &Change::Copy, &[REUSED, KEPT]).await;
        Self { relay, replay, copy }
    }

    fn admin(&self) -> &dyn AdminStore {
        self.relay.store.admin()
    }

    /// Returns the event's numbers of attempts, actions and earlier deliveries.
    async fn counts(&self, id: Uuid) -> [usize; 3] {
        let history = self.admin().event_history(id).await.expect("history").expect("event");
        [history.tries.len(), history.actions.len(), history.deliveries.len()]
    }

    /// Checks that the history applies to the event `KEPT`, but not to the waiting event that now has the id `REUSED`.
    async fn assert_not_inherited(mut self, h: &dyn SqlHarness) {
        assert_eq!([self.counts(KEPT).await, self.counts(REUSED).await], [[1, 1, 1], [0, 0, 0]]);
        // An undo starts from this list. It must count the deleted event as skipped.
        let replayed = self.admin().events_of(self.replay).await.expect("events");
        let ids: Vec<Uuid> = replayed.into_iter().map(|(id, _)| id).collect();
        assert!(ids.len() == 2 && ids.contains(&KEPT) && !ids.contains(&REUSED), "{ids:?}");

        assert_eq!(self.admin().change(&Change::Cancel, &[REUSED], None).await.expect("cancel"), 1);
        let cancelled = h.rows().await.into_iter().find(|row| row.label == "new").expect("the new event");
        assert_eq!((cancelled.status.as_str(), cancelled.receipt.as_deref()), ("FAILED", Some(CANCELLED)));
        assert_eq!(self.admin().change(&Change::Restore, &[REUSED], None).await.expect("restore"), 1);
        self.relay.crash();
        assert_eq!(self.relay.drain().await, ["new"]);

        let (store, policy) = (Arc::clone(&self.relay.store), Arc::clone(&self.relay.policy));
        let actions = action_store(&*store);
        let remaining = actions.remaining_events(self.copy.no).await.expect("remaining events");
        assert!(remaining.iter().all(|(id, _)| *id != REUSED), "{remaining:?}");
        assert_eq!(actions.apply_next(self.copy, 1).await.expect("resume"), Some((1, 0)));
        h.age(2 * DAY).await;
        assert_eq!(store.purge(&policy, 10).await.expect("purge"), 1);
        assert_eq!(actions.apply_next(self.copy, 1).await.expect("resume"), Some((1, 1)));
    }
}

async fn reuse_id(h: &dyn SqlHarness) {
    h.sql("DELETE FROM outbox_tasks WHERE event_type = 'old'").await;
    insert(h, &[event(REUSED, "new")]).await;
}

#[tokio::test]
async fn a_new_event_inherits_no_history() {
    on_each_engine(async |h| {
        let history = History::record(h).await;
        reuse_id(h).await;
        // A producer may set `created_at`, so that column alone cannot tell the two events apart.
        h.age(DAY).await;
        history.assert_not_inherited(h).await;
    })
    .await;
}

#[tokio::test]
async fn a_new_event_with_the_old_seq_inherits_no_history_on_postgres() {
    on_each_postgres(async |h| {
        let history = History::record(h).await;
        h.sql("CREATE TABLE saved AS SELECT * FROM outbox_tasks WHERE event_type = 'kept'").await;
        h.sql("TRUNCATE outbox_tasks RESTART IDENTITY").await;
        h.sql("INSERT INTO outbox_tasks OVERRIDING SYSTEM VALUE SELECT * FROM saved").await;
        h.sql("SELECT nextval('outbox_tasks_seq_seq')").await;
        assert_eq!(insert(h, &[event(REUSED, "new")]).await, [2]);
        history.assert_not_inherited(h).await;
    })
    .await;
}

/// Applies the migration that tells events apart to records that were written without it. The id is reused before or after that.
async fn assert_upgrade_keeps_events_apart(
    h: &dyn SqlHarness,
    is_reused_first: bool,
    revert: &[&str],
    migrate: impl AsyncFn(),
) {
    let history = History::record(h).await;
    for sql in revert {
        h.sql(sql).await;
    }
    if is_reused_first {
        // SQLite's times have a resolution of one millisecond.
        tokio::time::sleep(Duration::from_millis(5)).await;
        reuse_id(h).await;
        migrate().await;
    } else {
        migrate().await;
        reuse_id(h).await;
        h.age(DAY).await;
    }
    history.assert_not_inherited(h).await;
}

#[tokio::test]
async fn a_new_event_inherits_no_history_from_earlier_releases() {
    const SQLITE: &str = include_str!("../../../migrations/sqlite/0009_reused_ids.sql");
    const POSTGRES: &str = include_str!("../../../migrations/postgres/0030_reused_ids.sql");
    for is_reused_first in [true, false] {
        let h = SqliteHarness::new().await;
        let revert = ["DROP TRIGGER outbox_id_reused", "ALTER TABLE outbox_action_events DROP original_id"];
        let migrate = async || {
            rusqlite::Connection::open(h.path()).and_then(|db| db.execute_batch(SQLITE)).expect("migrate");
        };
        assert_upgrade_keeps_events_apart(&h, is_reused_first, &revert, migrate).await;

        on_each_postgres(async |h| {
            let revert = [
                "ALTER TABLE outbox_action_events DROP max_seq, DROP max_created_at",
                "ALTER TABLE outbox_action_selection DROP max_seq, DROP max_created_at",
            ];
            let sql = POSTGRES.replace("{schema}", "public").replace("{schema_literal}", "'public'");
            assert_upgrade_keeps_events_apart(h, is_reused_first, &revert, async || h.sql(&sql).await).await;
        })
        .await;
    }
}

#[tokio::test]
async fn the_selection_of_a_deleted_event_does_not_stop_retention() {
    on_each_engine(async |h| {
        let mut relay = History::record(h).await.relay;
        let policy = Arc::new(QueuePolicy::named("default"));
        let mut sweeper = Sweeper::new(h.store().await, vec![policy], SweeperSettings::default());
        for uses_sweeper in [true, false] {
            reuse_id(h).await;
            assert_eq!(relay.drain().await, ["new"]);
            h.age(2 * DAY).await;
            let purged = if uses_sweeper {
                sweeper.sweep_once().await.purged
            } else {
                relay.store.purge(&relay.policy, 10).await.expect("purge")
            };
            assert_eq!(purged, 1);
            assert_eq!(h.rows().await[0].label, "kept");
        }
    })
    .await;
}
