//! Tests the store's side of the protocol for sources.

use std::time::Duration;

use outbox_store::routing::{CopyIds, ENDPOINTS_AWAITED, NewCopy};
use outbox_store::sources::RowProgress::{Finished, Unrecorded, Waiting};
use outbox_store::sources::{Batch, ImportedEvent, RowKey, SourceState, SourceStore};
use outbox_store::{Payload, Store, StoreError, Verdict};
use outbox_tests::cli::{connect, sql};
use outbox_tests::contract::{Available, Harness, Relay, Row, insert, published, retry, row};
use outbox_tests::grants::documented_grants;
use uuid::Uuid;

use crate::engines::{on_each_engine, on_each_postgres};
use crate::routing::{add_endpoint, copy_of, insert_copies};

const NAME: &str = "";
const CREATED_US: i64 = 1_700_000_000_123_000;

fn state(token: i64) -> SourceState {
    SourceState { token, seen: -token }
}

fn id(number: u8) -> Uuid {
    Uuid::from_u128(number.into())
}

fn key(number: u8) -> RowKey {
    RowKey { seq: number.into(), inserted_us: CREATED_US }
}

/// Returns an event with a key of its own, whose label is its number.
fn event(number: u8) -> ImportedEvent {
    ImportedEvent {
        row: key(number),
        id: id(number),
        queue: "default".to_owned(),
        aggregate_type: "Order".to_owned(),
        aggregate_id: number.to_string(),
        event_type: Some(number.to_string()),
        payload: Payload::Tombstone,
        content_type: None,
        headers: "{}".to_owned(),
        destination: None,
        max_retries: None,
        priority: 0,
        created_us: CREATED_US,
        due_in: None,
    }
}

fn batch(events: impl IntoIterator<Item = ImportedEvent>) -> Batch {
    Batch { events: events.into_iter().collect(), ..Batch::default() }
}

async fn commit(store: &dyn SourceStore, token: Option<i64>, next: i64, numbers: &[u8]) -> bool {
    store.commit(NAME, token, state(next), batch(numbers.iter().copied().map(event))).await.unwrap()
}

/// Returns a copy whose two ids differ.
fn copy(original: &Row, queue: &str, endpoint: Option<&str>) -> NewCopy {
    let copy = copy_of(original, queue, endpoint);
    NewCopy {
        ids: CopyIds { by_row: Some(Uuid::from_u128(!copy.ids.by_event.as_u128())), ..copy.ids },
        ..copy
    }
}

fn failed() -> Verdict {
    Verdict::Failed { error: "no".to_owned() }
}

#[tokio::test]
async fn batches_and_copies_are_not_renumbered() {
    on_each_postgres(async |h| {
        let mut open = h.begin().await;
        open.insert(&row("1", "open")).await;
        open.insert(&row("1", "open").queue("copies")).await;
        let store = h.store().await;
        assert!(commit(store.sources(), None, 1, &[1]).await);
        insert_copies(&*store, [copy_of(&h.rows().await[0], "copies", None)]).await;
        open.rollback().await;
        assert_eq!(Vec::from_iter(h.rows().await.iter().map(|row| row.seq)), [3, 4]);
    })
    .await;
}

#[tokio::test]
async fn a_batch_is_inserted_in_order_and_only_under_the_current_token() {
    on_each_engine(async |h| {
        let mut relay = Relay::new(h, 10).await;
        let store = h.store().await;
        let store = store.sources();
        assert_eq!(store.state(NAME).await.unwrap(), None);
        assert!(!commit(store, Some(1), 2, &[9]).await);
        let repeated = ImportedEvent { row: key(4), ..event(3) };
        assert!(store.commit(NAME, None, state(1), batch([event(3), event(1), repeated])).await.unwrap());
        assert_eq!(store.progress(NAME, &[key(4)]).await.unwrap(), [Waiting]);
        assert!(!commit(store, None, 2, &[9]).await);
        assert!(commit(store, Some(1), 2, &[1, 2]).await);
        assert!(!commit(store, Some(1), 3, &[9]).await);
        assert_eq!(store.state(NAME).await.unwrap(), Some(state(2)));
        assert_eq!(relay.drain().await, ["3", "1", "2"]);

        let many: Vec<u8> = (10..60).rev().collect();
        assert!(commit(store, Some(2), 3, &many).await);
        assert_eq!(relay.drain().await, Vec::from_iter(many.iter().map(u8::to_string)));
    })
    .await;
}

#[tokio::test]
async fn of_concurrent_commits_under_one_token_only_one_succeeds() {
    on_each_engine(async |h| {
        let (first, second) = (h.store().await, h.store().await);
        let (first, second) = (first.sources(), second.sources());
        for round in 0..20 {
            let (token, next) = ((round > 0).then_some(i64::from(round)), i64::from(round) + 1);
            let events = [[2 * round + 1], [2 * round + 2]];
            let results =
                tokio::join!(commit(first, token, next, &events[0]), commit(second, token, next, &events[1]));
            assert_ne!(results.0, results.1);
        }
        assert_eq!(h.rows().await.len(), 20);
    })
    .await;
}

#[tokio::test]
async fn events_get_a_seq_above_the_sources_and_the_counter_never_falls() {
    on_each_engine(async |h| {
        let mut relay = Relay::new(h, 10).await;
        let store = h.store().await;
        let mut token = None;
        for (number, seq) in [(1, 1), (2, 500), (3, 7), (4, 9_000_000)] {
            let batch = batch([ImportedEvent { row: RowKey { seq, ..key(number) }, ..event(number) }]);
            assert!(store.sources().commit(NAME, token, state(number.into()), batch).await.unwrap());
            token = Some(number.into());
            assert_eq!(relay.drain().await, [number.to_string()]);
        }
        insert(h, &[row("A", "direct")]).await;
        assert_eq!(
            Vec::from_iter(h.rows().await.iter().map(|row| row.seq)),
            [2, 501, 502, 9_000_001, 9_000_002]
        );
    })
    .await;
}

#[tokio::test]
async fn an_event_keeps_its_columns_and_bytes() {
    on_each_engine(async |h| {
        let payloads =
            [Payload::Json("{ \"ü\":1.0 }".into()), Payload::Binary(vec![0, 255].into()), Payload::Tombstone];
        let detailed = |(number, payload)| ImportedEvent {
            payload,
            content_type: Some("a/b".to_owned()),
            headers: r#"{"a":"ü"}"#.to_owned(),
            destination: Some("orders".to_owned()),
            max_retries: Some(7),
            ..event(number)
        };
        let mut events: Vec<_> = (1..).zip(payloads.clone()).map(detailed).collect();
        events.push(ImportedEvent {
            due_in: Some(Duration::from_hours(1)),
            created_us: 4_000_000_000_000_000,
            ..event(4)
        });
        let mut relay = Relay::new(h, 10).await;
        assert!(relay.store.sources().commit(NAME, None, state(1), batch(events)).await.unwrap());

        let claimed = relay.rows().await.events;
        assert_eq!(Vec::from_iter(claimed.iter().map(|event| event.payload.clone())), payloads);
        for event in claimed {
            let texts = [event.content_type, event.headers, event.destination].map(Option::unwrap_or_default);
            assert_eq!(texts, ["a/b", r#"{"a":"ü"}"#, "orders"]);
            assert_eq!(
                (event.max_retries, event.created_at.unix_timestamp_nanos() / 1000),
                (Some(7), CREATED_US.into())
            );
        }
        assert!(matches!(h.rows().await[3].available, Available::Later(3000..=3601)));
        assert_eq!(
            h.texts("SELECT event_type FROM outbox_tasks WHERE created_at > available_at").await,
            [""; 0]
        );
    })
    .await;
}

#[tokio::test]
async fn a_row_waits_while_its_event_is_waiting_claimed_or_dead() {
    on_each_engine(async |h| {
        let mut relay = Relay::new(h, 10).await;
        let store = h.store().await;
        let store = store.sources();
        assert!(commit(store, None, 1, &[1, 2, 3]).await);
        let rows = [key(3), key(1), key(2), key(4), RowKey { inserted_us: 1, ..key(1) }];
        let progress = async || store.progress(NAME, &rows).await.unwrap();
        let claim = relay.rows().await;
        assert_eq!(progress().await, [Waiting, Waiting, Waiting, Unrecorded, Unrecorded]);
        relay.settle(&claim, &[published(), retry(), failed()]).await;
        assert_eq!(progress().await[..3], [Waiting, Finished, Waiting]);
        assert_eq!(store.progress("other", &[key(1)]).await.unwrap(), [Unrecorded]);

        h.sql("UPDATE outbox_tasks SET failed_at = NULL, receipt = 'discarded' WHERE status = 'FAILED'")
            .await;
        assert_eq!(progress().await[..3], [Finished, Finished, Waiting]);
    })
    .await;
}

#[tokio::test]
async fn a_row_is_not_copied_again_until_a_commit_has_forgotten_it() {
    on_each_engine(async |h| {
        let store = h.store().await;
        let store = store.sources();
        assert!(commit(store, None, 1, &[1, 2, 3]).await);
        assert!(store.commit("other", None, state(1), batch([event(1)])).await.unwrap());
        h.sql("DELETE FROM outbox_tasks").await;
        assert!(commit(store, Some(1), 2, &[1, 2]).await);
        assert_eq!(h.rows().await.len(), 0);
        assert_eq!(store.records(NAME, 1, 1).await.unwrap(), [key(2)]);

        let forget =
            Batch { deleted: vec![key(1), key(3), RowKey { inserted_us: 1, ..key(2) }], ..Batch::default() };
        assert!(!store.commit(NAME, Some(1), state(3), forget.clone()).await.unwrap());
        assert_eq!(store.records(NAME, i64::MIN, 10).await.unwrap(), [1, 2, 3].map(key));
        assert!(store.commit(NAME, Some(2), state(3), forget).await.unwrap());
        assert_eq!(store.records(NAME, i64::MIN, 10).await.unwrap(), [key(2)]);
        assert_eq!(store.records("other", i64::MIN, 10).await.unwrap(), [key(1)]);
        assert!(commit(store, Some(3), 4, &[1, 2]).await);
        assert_eq!(h.rows().await.len(), 1);
    })
    .await;
}

#[tokio::test]
async fn a_row_waits_for_its_copies_except_the_dead_letters_of_endpoints() {
    on_each_engine(async |h| {
        let store = h.store().await;
        let sources = store.sources();
        add_endpoint(h, "ep", "hooks", "acme").await;
        assert!(commit(sources, None, 1, &[1, 2, 3]).await);
        let rows = h.rows().await;
        let copies =
            [copy(&rows[0], "mail", None), copy(&rows[1], "mail", None), copy(&rows[2], "hooks", Some("ep"))];
        insert_copies(&*store, copies.iter().chain(&copies).cloned()).await;
        Relay::new(h, 10).await.drain().await;
        let progress = async || sources.progress(NAME, &[1, 2, 3].map(key)).await.unwrap();
        assert_eq!(progress().await, [Waiting; 3]);
        assert_eq!(sources.records(NAME, 0, 10).await.unwrap(), [1, 1, 2, 2, 3, 3].map(key));

        for (queue, verdicts) in [("mail", &[published(), failed()][..]), ("hooks", &[failed()])] {
            let mut relay = Relay::with(h, |policy| queue.clone_into(&mut policy.name)).await;
            let claim = relay.rows().await;
            relay.settle(&claim, verdicts).await;
        }
        assert_eq!(progress().await, [Finished, Waiting, Finished]);
    })
    .await;
}

#[tokio::test]
async fn a_copy_gets_its_rows_id_unless_an_earlier_version_has_given_it_or_its_original_another() {
    on_each_engine(async |h| {
        let store = h.store().await;
        insert(h, &[row("A", "before the first record")]).await;
        assert!(commit(store.sources(), None, 1, &[5, 6]).await);
        let rows = h.rows().await;
        insert_copies(&*store, [copy_of(&rows[1], "mail", None)]).await;
        let copies = Vec::from_iter(rows.iter().map(|row| copy(row, "mail", None)));
        insert_copies(&*store, copies.clone()).await;
        let ids = Vec::from_iter(h.rows().await[3..].iter().map(|row| row.id));
        assert_eq!(ids, [copies[1].ids.by_event, copies[0].ids.by_event, copies[2].ids.by_row.unwrap()]);
        Relay::new(h, 10).await.drain().await;
        assert_eq!(store.sources().progress(NAME, &[5, 6].map(key)).await.unwrap(), [Waiting; 2]);
    })
    .await;
}

#[tokio::test]
async fn a_store_that_follows_another_has_no_subscriptions_until_it_has_had_an_endpoint() {
    on_each_engine(async |h| {
        let store = h.store().await;
        let subscriptions = async || store.routing().subscriptions("hooks", vec!["acme".to_owned()]).await;
        assert!(commit(store.sources(), None, 1, &[]).await);
        assert!(subscriptions().await.unwrap().is_empty());
        let follows = Batch { follows_other_store: true, ..Batch::default() };
        assert!(store.sources().commit("other", None, state(1), follows).await.unwrap());
        assert!(commit(store.sources(), Some(1), 2, &[]).await);
        let error = subscriptions().await.unwrap_err();
        assert!(
            !matches!(error, StoreError::Failed(_)) && error.to_string().contains(ENDPOINTS_AWAITED),
            "{error}"
        );

        add_endpoint(h, "ep", "other", "globex").await;
        assert!(subscriptions().await.unwrap().is_empty());
        h.sql("DELETE FROM outbox_endpoints").await;
        assert!(subscriptions().await.unwrap().is_empty());
    })
    .await;
}

#[tokio::test]
async fn a_rejected_event_leaves_the_state_unchanged() {
    on_each_engine(async |h| {
        let store = h.store().await;
        let store = store.sources();
        assert!(commit(store, None, 1, &[1]).await);
        h.sql("CREATE UNIQUE INDEX one_of_each_type ON outbox_tasks (event_type)").await;
        let events = [event(2), ImportedEvent { event_type: event(1).event_type, ..event(3) }];
        let result = store.commit(NAME, Some(1), state(2), batch(events)).await;
        assert!(matches!(result, Err(StoreError::Failed(_))), "{result:?}");
        assert_eq!((store.state(NAME).await.unwrap(), h.rows().await.len()), (Some(state(1)), 1));
        assert_eq!(store.records(NAME, 0, 10).await.unwrap(), [key(1)]);
    })
    .await;
}

/// An event that a policy hides would count as finished, and its row would be deleted from the source.
#[tokio::test]
async fn the_documented_role_can_copy_unless_a_policy_hides_events() {
    on_each_postgres(async |h| {
        let role = format!("source_relay_{}", rand::random::<u32>());
        let grants = format!("CREATE ROLE {role} LOGIN; {}", documented_grants(&role).unwrap());
        sql(&mut connect(h.url()).await.unwrap(), &grants).await.unwrap();
        let whole_store = crate::copies::store(&h.url().replace("postgres@", &format!("{role}@"))).await;
        let store = whole_store.sources();
        assert!(commit(store, None, 1, &[200]).await);
        insert_copies(&whole_store, [copy(&h.rows().await[0], "mail", None)]).await;
        assert_eq!(store.records(NAME, 0, 10).await.unwrap(), [key(200); 2]);
        assert_eq!(store.progress(NAME, &[key(200)]).await.unwrap(), [Waiting]);

        h.edit("ALTER TABLE outbox_tasks ENABLE ROW LEVEL SECURITY").await;
        let error = store.progress(NAME, &[key(200)]).await.unwrap_err();
        assert!(error.to_string().contains("row-level security"), "{error}");
    })
    .await;
}
