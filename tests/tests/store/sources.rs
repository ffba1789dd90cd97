//! Tests the store's side of the protocol for sources.

use std::collections::HashSet;
use std::time::Duration;

use outbox_store::contract::{Available, Relay, insert, published, retry, row};
use outbox_store::sources::{ImportedEvent, SourceState, SourceStore};
use outbox_store::{Payload, Store, StoreError, Verdict};
use outbox_tests::cli::{connect, sql};
use outbox_tests::grants::documented_grants;
use uuid::Uuid;

use crate::engines::{on_each_engine, on_each_postgres};

const NAME: &str = "";
const CREATED_US: i64 = 1_700_000_000_123_000;

fn state(token: i64) -> SourceState {
    SourceState { token, seen: -token, batch: format!("[{token}]") }
}

fn id(number: u8) -> Uuid {
    Uuid::from_u128(number.into())
}

/// Returns an event with a key of its own, whose label is its number.
fn event(number: u8) -> ImportedEvent {
    ImportedEvent {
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

async fn commit(
    store: &dyn SourceStore,
    token: Option<i64>,
    next: i64,
    min_seq: i64,
    numbers: &[u8],
) -> bool {
    store
        .commit(NAME, token, &state(next), min_seq, numbers.iter().copied().map(event).collect())
        .await
        .unwrap()
}

#[tokio::test]
async fn a_batch_is_inserted_in_order_and_only_under_the_current_token() {
    on_each_engine(async |h| {
        let mut relay = Relay::new(h, 10).await;
        let store = h.store().await;
        let store = store.sources().unwrap();
        assert_eq!(store.state(NAME).await.unwrap(), None);
        assert!(!commit(store, Some(1), 2, 0, &[9]).await);
        assert!(commit(store, None, 1, 0, &[3, 1, 3]).await);
        assert!(!commit(store, None, 2, 0, &[9]).await);
        assert!(commit(store, Some(1), 2, 0, &[1, 2]).await);
        assert!(!commit(store, Some(1), 3, 0, &[9]).await);
        assert_eq!(store.state(NAME).await.unwrap(), Some(state(2)));
        assert_eq!(relay.drain().await, ["3", "1", "2"]);

        let many: Vec<u8> = (10..60).rev().collect();
        assert!(commit(store, Some(2), 3, 0, &[&many[..5], &many].concat()).await);
        assert_eq!(relay.drain().await, Vec::from_iter(many.iter().map(u8::to_string)));
    })
    .await;
}

#[tokio::test]
async fn of_concurrent_commits_under_one_token_only_one_succeeds() {
    on_each_engine(async |h| {
        let (first, second) = (h.store().await, h.store().await);
        let (first, second) = (first.sources().unwrap(), second.sources().unwrap());
        for round in 0..20 {
            let (token, next) = ((round > 0).then_some(i64::from(round)), i64::from(round) + 1);
            let events = [[2 * round + 1], [2 * round + 2]];
            let results = tokio::join!(
                commit(first, token, next, 0, &events[0]),
                commit(second, token, next, 0, &events[1])
            );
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
        for (number, min_seq) in [(1, 1), (2, 500), (3, 7), (4, 9_000_000)] {
            assert!(commit(store.sources().unwrap(), token, number.into(), min_seq, &[number]).await);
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
        assert!(relay.store.sources().unwrap().commit(NAME, None, &state(1), 0, events).await.unwrap());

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
async fn waiting_claimed_and_dead_events_are_unfinished_under_the_current_token() {
    on_each_engine(async |h| {
        let mut relay = Relay::new(h, 10).await;
        let store = h.store().await;
        let store = store.sources().unwrap();
        assert!(commit(store, None, 1, 0, &[1, 2, 3]).await);
        let unfinished =
            async |token| store.unfinished(NAME, token, (1..=4).map(id).collect()).await.unwrap();
        let claim = relay.rows().await;
        assert_eq!(unfinished(1).await, Some(HashSet::from([1, 2, 3].map(id))));
        relay.settle(&claim, &[published(), retry(), Verdict::Failed { error: "no".to_owned() }]).await;
        assert_eq!(unfinished(1).await, Some(HashSet::from([2, 3].map(id))));
        assert_eq!(unfinished(2).await, None);

        h.sql("UPDATE outbox_tasks SET failed_at = NULL, receipt = 'discarded' WHERE status = 'FAILED'")
            .await;
        assert_eq!(unfinished(1).await, Some(HashSet::from([id(2)])));
        assert_eq!(store.unfinished(NAME, 1, vec![id(1)]).await.unwrap(), Some(HashSet::new()));
    })
    .await;
}

#[tokio::test]
async fn a_rejected_event_leaves_the_state_unchanged() {
    on_each_engine(async |h| {
        let store = h.store().await;
        let store = store.sources().unwrap();
        assert!(commit(store, None, 1, 0, &[1]).await);
        h.sql("CREATE UNIQUE INDEX one_of_each_type ON outbox_tasks (event_type)").await;
        let events = vec![event(2), ImportedEvent { id: id(3), ..event(1) }];
        let result = store.commit(NAME, Some(1), &state(2), 0, events).await;
        assert!(matches!(result, Err(StoreError::Failed(_))), "{result:?}");
        assert_eq!((store.state(NAME).await.unwrap(), h.rows().await.len()), (Some(state(1)), 1));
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
        let store = crate::copies::store(&h.url().replace("postgres@", &format!("{role}@"))).await;
        let store = store.sources().unwrap();
        assert!(commit(store, None, 1, 200_000, &[1]).await);
        assert_eq!(store.unfinished(NAME, 1, vec![id(1)]).await.unwrap(), Some(HashSet::from([id(1)])));

        h.edit("ALTER TABLE outbox_tasks ENABLE ROW LEVEL SECURITY").await;
        let error = store.unfinished(NAME, 1, vec![id(1)]).await.unwrap_err();
        assert!(error.to_string().contains("row-level security"), "{error}");
    })
    .await;
}
