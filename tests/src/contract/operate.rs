//! Contract tests for [`AdminStore`]: searches, manual changes, the audit log and heartbeats.

use std::time::Duration;

use time::OffsetDateTime;
use uuid::Uuid;

use super::{Harness, Relay, When, insert, published, release, retry, row};
use outbox_store::{
    AdminStore, Change, EventFilter, EventHistory, EventState, OnFailed, Payload, RelayHeartbeat,
    StoredEvent, Verdict,
};

const HOUR: Duration = Duration::from_secs(3600);
/// A search limit that is higher than the number of events in any of these tests.
const SEARCH_LIMIT: u32 = 10_000;

fn failed() -> Verdict {
    Verdict::Failed { error: "too LARGE: 7 bytes".to_owned() }
}

fn admin(relay: &Relay) -> &dyn AdminStore {
    relay.store.admin()
}

async fn find(relay: &Relay, filter: &EventFilter) -> Vec<StoredEvent> {
    let found = admin(relay).find(filter, SEARCH_LIMIT, SEARCH_LIMIT).await.expect("find");
    assert!(found.is_complete);
    found.events
}

fn types(events: &[StoredEvent]) -> Vec<&str> {
    events.iter().map(|event| event.event_type.as_deref().unwrap_or("")).collect()
}

async fn change(relay: &Relay, change: &Change, filter: &EventFilter) -> u64 {
    let ids = admin(relay).ids(filter).await.expect("ids");
    admin(relay).change(change, &ids, None).await.expect("change")
}

fn of_type(event_type: &str) -> EventFilter {
    EventFilter { event_type: Some(event_type.to_owned()), ..EventFilter::default() }
}

async fn history(relay: &Relay, id: Uuid) -> EventHistory {
    admin(relay).event_history(id).await.expect("read the history").expect("the event should exist")
}

/// Sets up waiting, delivered, failed, discarded and cancelled events, using two queues.
async fn create_mixed_events(h: &dyn Harness) -> Relay {
    let labels = ["delivered", "failed", "retried", "released"];
    insert(h, &labels.map(|label| row(label, label))).await;
    insert(h, &[row("other", "elsewhere").queue("other")]).await;
    let mut relay = Relay::new(h, 4).await;
    let claim = relay.expect(&labels).await;
    relay.settle(&claim, &[published(), failed(), retry(), release()]).await;
    h.age(HOUR).await;
    let rows = [
        row("retried", "follower"),
        row("delayed", "delayed").when(When::In(HOUR)),
        row("D", "discarded"),
        row("C", "cancelled"),
    ];
    insert(h, &rows).await;
    let claim = relay.expect(&["released", "discarded", "cancelled"]).await;
    relay.settle(&claim, &[release(), failed(), release()]).await;
    assert_eq!(change(&relay, &Change::Discard, &of_type("discarded")).await, 1);
    assert_eq!(change(&relay, &Change::Cancel, &of_type("cancelled")).await, 1);
    relay
}

/// Checks that the store's search agrees with [`EventFilter::fits`] for each filter, alone and combined with
/// event states.
pub async fn filters_find_what_they_say(h: &dyn Harness) {
    let relay = create_mixed_events(h).await;
    let all = find(&relay, &EventFilter::default()).await;
    assert_eq!(all.len(), 9);
    assert!(all.is_sorted_by_key(|event| std::cmp::Reverse((event.at(), event.seq))));
    let text = |text: &str| Some(text.to_owned());
    let half_an_hour_ago = all[0].at() - HOUR / 2;
    let filters = [
        EventFilter { queue: text("default"), ..EventFilter::default() },
        EventFilter { queue: text("none"), ..EventFilter::default() },
        of_type("failed"),
        EventFilter { key: Some(("Order".to_owned(), "retried".to_owned())), ..EventFilter::default() },
        EventFilter { error: text("Too large"), ..EventFilter::default() },
        EventFilter { error: text("%"), ..EventFilter::default() },
        EventFilter { since: Some(half_an_hour_ago), ..EventFilter::default() },
        EventFilter { until: Some(half_an_hour_ago), ..EventFilter::default() },
        EventFilter { ids: vec![all[1].id, all[2].id, Uuid::now_v7()], ..EventFilter::default() },
    ];
    let states = EventState::ALL.map(|state| vec![state]).into_iter().chain([
        vec![],
        vec![EventState::Waiting, EventState::Failed],
        vec![EventState::Discarded, EventState::Delivered],
    ]);
    for states in states {
        for filter in &filters {
            let filter = EventFilter { states: states.clone(), ..filter.clone() };
            let expected: Vec<_> = all.iter().filter(|event| filter.fits(event)).cloned().collect();
            assert_eq!(find(&relay, &filter).await, expected, "{filter:?}");
            let mut ids: Vec<_> = expected.iter().map(|event| (event.seq, event.id)).collect();
            ids.sort_unstable();
            let ids: Vec<_> = ids.into_iter().map(|(_, id)| id).collect();
            assert_eq!(admin(&relay).ids(&filter).await.expect("ids"), ids, "{filter:?}");
        }
    }
    let one = |state| all.iter().filter(|event| event.state == state).collect::<Vec<_>>();
    assert_eq!(one(EventState::Failed).len(), 1);
    assert_eq!(one(EventState::Discarded).len(), 2);
    assert_eq!(one(EventState::Delivered)[0].receipt.as_deref(), Some("place/1"));
}

/// Checks that a search is reported as incomplete if it hits the limit on rows scanned or on results
/// returned.
pub async fn cut_search_says_so(h: &dyn Harness) {
    insert(h, &["1", "2", "3"].map(|label| row(label, label))).await;
    let relay = Relay::new(h, 4).await;
    let search = async |filter: &EventFilter, window, limit| {
        let found = admin(&relay).find(filter, window, limit).await.expect("find");
        (types(&found.events).join(" "), found.is_complete)
    };
    let all = EventFilter::default();
    assert_eq!(
        search(&all, 1, 2).await,
        ("3 2".to_owned(), false),
        "the scan limit should not apply to an indexed search"
    );
    assert_eq!(search(&all, 1, 3).await, ("3 2 1".to_owned(), true));
    assert_eq!(search(&of_type("1"), 2, 1).await, (String::new(), false));
    assert_eq!(search(&of_type("1"), 4, 3).await, ("1".to_owned(), true));
    assert_eq!(search(&of_type(""), 4, 3).await, (String::new(), true), "every event has a type");
}

/// Checks that an event's history has its payload, its current claim and its failed attempts. Failures that
/// do not count toward `max_retries` must be left out.
pub async fn story_of_an_event(h: &dyn Harness) {
    let body = Payload::Json(r#"{"a":  1}"#.into());
    let seqs = insert(h, &[row("A", "A1").payload(body.clone()), row("A", "A2")]).await;
    let mut relay = Relay::new(h, 1).await;
    let claim = relay.expect(&["A1"]).await;
    let id = claim.events[0].id;
    let (_, lease_until) = history(&relay, id).await.claim.expect("the event is in flight");
    assert!(lease_until > claim.claimed_at);
    relay.settle_all(&claim, retry()).await;
    h.make_due(&seqs[..1]).await;
    let claim = relay.expect(&["A1"]).await;
    relay
        .settle_all(&claim, Verdict::Snooze { after: Duration::ZERO, error: "no such topic".to_owned() })
        .await;
    h.make_due(&seqs[..1]).await;
    let claim = relay.expect(&["A1"]).await;
    relay.settle_all(&claim, failed()).await;

    let found = history(&relay, id).await;
    assert_eq!((found.event.state, found.payload, found.claim), (EventState::Failed, body, None));
    let errors: Vec<_> = found.tries.iter().map(|one| one.error.as_str()).collect();
    assert_eq!(errors, ["nack", "too LARGE: 7 bytes"]);
    assert_eq!(admin(&relay).event_history(Uuid::now_v7()).await.expect("read the history"), None);
}

/// Checks that waiting events can be cancelled and restored. Cancelling an event that awaits a retry must let
/// later events with the same key be delivered.
pub async fn waiting_events_are_cancelled(h: &dyn Harness) {
    insert(h, &[row("A", "A1"), row("A", "A2"), row("B", "B1")]).await;
    let mut relay = Relay::new(h, 1).await;
    let claim = relay.expect(&["A1"]).await;
    assert_eq!(change(&relay, &Change::Cancel, &of_type("A1")).await, 0, "the event is in flight");
    relay.settle_all(&claim, retry()).await;
    let in_flight = relay.expect(&["B1"]).await;
    assert_eq!(change(&relay, &Change::Cancel, &of_type("A1")).await, 1);
    relay.publish(&in_flight).await;
    assert_eq!(relay.drain().await, ["A2"]);
    let first = h.rows().await[0].clone();
    assert_eq!(
        (first.status.as_str(), first.receipt.as_deref(), first.failed),
        ("FAILED", Some("cancelled"), false)
    );
    assert_eq!(change(&relay, &Change::Restore, &EventFilter::default()).await, 1);
    assert_eq!(relay.drain().await, ["A1"]);

    insert(h, &[row("R", "reminder").when(When::In(HOUR))]).await;
    assert_eq!(change(&relay, &Change::Cancel, &of_type("reminder")).await, 1);
    assert_eq!(change(&relay, &Change::Restore, &of_type("reminder")).await, 1);
    assert!(
        relay.expect_empty().await.is_some_and(|due| due > HOUR / 2),
        "the restored event should keep its delay"
    );
}

/// Checks that restoring a discarded event makes it a dead letter again, which can then be retried.
pub async fn discarded_events_are_restored(h: &dyn Harness) {
    insert(h, &[row("A", "A1")]).await;
    let mut relay = Relay::new(h, 1).await;
    let claim = relay.expect(&["A1"]).await;
    relay.settle_all(&claim, failed()).await;
    let all = EventFilter::default();
    assert_eq!(change(&relay, &Change::Restore, &all).await, 0, "only discarded events can be restored");
    assert_eq!(change(&relay, &Change::Discard, &all).await, 1);
    assert_eq!(change(&relay, &Change::Retry, &all).await, 0);
    assert_eq!(change(&relay, &Change::Restore, &all).await, 1);
    let restored = &find(&relay, &all).await[0];
    assert_eq!((restored.state, restored.receipt.as_deref()), (EventState::Failed, None));
    assert_eq!(change(&relay, &Change::Retry, &all).await, 1);
    assert_eq!(relay.drain().await, ["A1"]);
}

/// Checks that delivered events can be replayed in order, with either their original ids or new ids.
pub async fn delivered_events_are_replayed(h: &dyn Harness) {
    let labels = ["1", "2", "3", "4", "5", "6"];
    insert(h, &labels.map(|label| row("A", label))).await;
    let mut relay = Relay::new(h, 4).await;
    assert_eq!(relay.drain().await, labels);
    let delivered = EventFilter { states: vec![EventState::Delivered], ..EventFilter::default() };
    assert_eq!(change(&relay, &Change::Replay, &delivered).await, 6);
    insert(h, &[row("A", "7")]).await;
    assert_eq!(relay.drain().await, ["1", "2", "3", "4", "5", "6", "7"]);
    let before: Vec<Uuid> = h.rows().await.iter().map(|row| row.id).collect();
    assert_eq!(change(&relay, &Change::Copy, &delivered).await, 7);
    assert_eq!(relay.drain().await, ["1", "2", "3", "4", "5", "6", "7"]);
    let after = h.rows().await;
    assert_eq!(after.len(), 14);
    assert!(after[7..].iter().all(|row| !before.contains(&row.id)));
}

/// Checks that moved events are delivered in order, even though the target queue's relay has scanned past
/// their `seq`. An event that was awaiting a retry must still come first within its key. A delayed event must
/// keep its due time.
pub async fn events_move_to_another_queue(h: &dyn Harness) {
    let wrong = ["A1", "A2", "A3", "B1"].map(|label| row(&label[..1], label).queue("ordres"));
    insert(h, &wrong).await;
    insert(h, &[row("C", "later").queue("ordres").when(When::In(HOUR))]).await;
    insert(h, &[row("Z", "Z1")]).await;
    let mut right = Relay::new(h, 10).await;
    assert_eq!(right.drain().await, ["Z1"]);
    let mut wrong = Relay::with(h, |policy| (policy.name, policy.batch) = ("ordres".to_owned(), 1)).await;
    let claim = wrong.expect(&["A1"]).await;
    wrong.settle_all(&claim, retry()).await;
    let in_flight = wrong.expect(&["B1"]).await;

    let mistaken = EventFilter { queue: Some("ordres".to_owned()), ..EventFilter::default() };
    let to = Change::Move { to: "default".to_owned() };
    assert_eq!(change(&right, &to, &mistaken).await, 4, "the event in flight should not move");
    wrong.settle_all(&in_flight, failed()).await;
    assert_eq!(change(&right, &to, &mistaken).await, 1);
    assert_eq!(change(&right, &to, &mistaken).await, 0);
    insert(h, &[row("A", "A4")]).await;
    assert_eq!(right.drain().await, ["A1", "A2", "A3", "A4"]);
    let failed = EventFilter { states: vec![EventState::Failed], ..EventFilter::default() };
    assert_eq!(find(&right, &failed).await[0].queue, "default");
    let later = &find(&right, &of_type("later")).await[0];
    assert_eq!((later.queue.as_str(), later.due_at.is_some()), ("default", true));
    assert!(admin(&right).forget_queue("ordres").await.expect("forget"));
    assert!(!admin(&right).forget_queue("default").await.expect("forget"), "the queue still has events");
}

/// Checks that with `on_failed = "block"`, discarding or moving a dead letter unblocks its key.
pub async fn blocked_key_goes_on_without_its_head(h: &dyn Harness) {
    for (queue, kind) in [("one", Change::Discard), ("two", Change::Move { to: "elsewhere".to_owned() })] {
        insert(h, &[row("A", "A1").queue(queue), row("A", "A2").queue(queue)]).await;
        let mut relay = Relay::with(h, |policy| {
            (policy.name, policy.on_failed) = (queue.to_owned(), OnFailed::Block);
        })
        .await;
        let claim = relay.expect(&["A1", "A2"]).await;
        relay.settle(&claim, &[failed(), release()]).await;
        relay.expect_nothing().await;
        let blocked = admin(&relay).blocked_keys(10).await.expect("blocked keys");
        let blocked: Vec<_> = blocked.iter().filter(|key| key.queue == queue).collect();
        let head = blocked[0].head.clone().map(|(_, event_type, state)| (event_type, state));
        assert_eq!(head, Some((Some("A1".to_owned()), EventState::Failed)));
        assert_eq!((blocked.len(), blocked[0].waiting), (1, 1));
        let filter = EventFilter { queue: Some(queue.to_owned()), ..of_type("A1") };
        assert_eq!(change(&relay, &kind, &filter).await, 1);
        assert_eq!(relay.drain().await, ["A2"], "{queue}");
    }
}

/// Checks that the audit log records each action with its events, and that an action can be marked as undone
/// only once.
pub async fn actions_are_written_down(h: &dyn Harness) {
    insert(h, &["1", "2", "3"].map(|label| row(label, label))).await;
    let relay = Relay::new(h, 1).await;
    let admin = admin(&relay);
    assert_eq!(admin.actions(10).await.expect("actions"), []);
    let first = admin.begin_action("anna@desk", "cancel", "--queue default").await.expect("begin");
    let ids = admin.ids(&EventFilter::default()).await.expect("ids");
    for part in ids.chunks(2) {
        admin.change(&Change::Cancel, part, Some(first)).await.expect("change");
    }
    let second = admin.begin_action("bob", "pause", "default").await.expect("begin");
    let actions = admin.actions(10).await.expect("actions");
    assert_eq!(actions.iter().map(|action| action.no).collect::<Vec<_>>(), [second, first]);
    let cancelled = &actions[1];
    assert_eq!((cancelled.who.as_str(), cancelled.what.as_str()), ("anna@desk", "cancel"));
    assert_eq!((cancelled.filter.as_str(), cancelled.events), ("--queue default", 3));
    let expected: Vec<_> = ids.iter().map(|id| (*id, "default".to_owned())).collect();
    assert_eq!(admin.events_of(first).await.expect("events"), expected);
    assert_eq!(history(&relay, ids[0]).await.actions, [first]);
    assert!(admin.undone(first).await.expect("undone"));
    assert!(!admin.undone(first).await.expect("undone"));
    assert!(admin.actions(10).await.expect("actions")[1].undone_at.is_some());
    admin.tidy().await.expect("tidy");
    assert_eq!(admin.events_of(first).await.expect("events").len(), 3, "recent actions should be kept");
}

/// Checks that heartbeats are stored and updated, and that a relay without a heartbeat is listed while it
/// holds a claim.
pub async fn relays_say_how_they_are(h: &dyn Harness) {
    insert(h, &[row("A", "A1")]).await;
    let mut relay = Relay::new(h, 1).await;
    let claim = relay.expect(&["A1"]).await;
    let relays = admin(&relay).relays().await.expect("relays");
    assert_eq!((relays.len(), relays[0].version.as_deref()), (1, None));

    let started_at = OffsetDateTime::from_unix_timestamp(1_700_000_000).expect("valid timestamp");
    let mut heartbeat = RelayHeartbeat::new("a relay".to_owned(), "host".to_owned(), started_at);
    (heartbeat.version, heartbeat.report) = (Some("1.2".to_owned()), r#"{"queues": {}}"#.to_owned());
    admin(&relay).write_heartbeat(&heartbeat).await.expect("write the heartbeat");
    heartbeat.report = "{}".to_owned();
    admin(&relay).write_heartbeat(&heartbeat).await.expect("write the heartbeat");
    relay.publish(&claim).await;
    let mut relays = admin(&relay).relays().await.expect("relays");
    assert!(relays[0].silent_for < HOUR);
    relays[0].silent_for = Duration::ZERO;
    assert_eq!(relays, [heartbeat.clone()]);
    heartbeat.has_stopped = true;
    admin(&relay).write_heartbeat(&heartbeat).await.expect("write the heartbeat");
    assert!(admin(&relay).relays().await.expect("relays")[0].has_stopped);
}
