//! Tests the default implementations of `Store::{failed, retry_failed, discard_failed}` on real databases.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use outbox_store::{
    Claim, Claimer, DISCARDED, OnFailed, QueuePolicy, QueueStats, SchemaState, Selection, Settled, Store,
    StoreError, Swept, Verdict, WalCheckpoint,
};
use outbox_tests::contract::{Harness, NewRow, Relay, insert, row};
use outbox_tests::harness::{SqliteHarness, each_engine};
use uuid::Uuid;

/// A store that implements only the required methods, so that `operate` returns `None`.
struct WithoutAdmin {
    inner: Arc<dyn Store>,
}

#[async_trait]
impl Store for WithoutAdmin {
    async fn schema_state(&self) -> Result<SchemaState, StoreError> {
        self.inner.schema_state().await
    }

    async fn migrate(&self) -> Result<Vec<i64>, StoreError> {
        self.inner.migrate().await
    }

    async fn register_queues(&self, queues: &[&str]) -> Result<(), StoreError> {
        self.inner.register_queues(queues).await
    }

    fn claimer(&self, policy: Arc<QueuePolicy>) -> Box<dyn Claimer> {
        self.inner.claimer(policy)
    }

    async fn settle(
        &self,
        policy: &QueuePolicy,
        claim: &Claim,
        verdicts: &[Verdict],
    ) -> Result<Settled, StoreError> {
        self.inner.settle(policy, claim, verdicts).await
    }

    async fn sweep(&self, policy: &QueuePolicy) -> Result<Option<Swept>, StoreError> {
        self.inner.sweep(policy).await
    }

    async fn recover_orphans(&self, policy: &QueuePolicy) -> Result<u64, StoreError> {
        self.inner.recover_orphans(policy).await
    }

    async fn purge(&self, policy: &QueuePolicy, limit: u32) -> Result<u64, StoreError> {
        self.inner.purge(policy, limit).await
    }

    async fn checkpoint(&self) -> Result<Option<WalCheckpoint>, StoreError> {
        self.inner.checkpoint().await
    }

    async fn stats(&self) -> Result<Vec<QueueStats>, StoreError> {
        self.inner.stats().await
    }

    async fn set_paused(&self, queue: &str, paused: bool) -> Result<(), StoreError> {
        self.inner.set_paused(queue, paused).await
    }

    async fn ping(&self) -> Result<(), StoreError> {
        self.inner.ping().await
    }

    fn longest_call(&self) -> Duration {
        self.inner.longest_call()
    }

    async fn close(&self) {
        self.inner.close().await;
    }
}

/// Inserts rows into their queue and turns them into dead letters that block their keys.
async fn create_dead_letters(h: &dyn Harness, rows: &[NewRow]) -> Relay {
    insert(h, rows).await;
    let mut relay = Relay::with(h, |policy| {
        (policy.name, policy.on_failed, policy.batch) = (rows[0].queue.clone(), OnFailed::Block, 1000);
    })
    .await;
    let claim = relay.rows().await;
    assert_eq!(claim.events.len(), rows.len());
    relay.settle_all(&claim, Verdict::Failed { error: "too large".to_owned() }).await;
    relay
}

#[tokio::test]
async fn lists_the_selected_dead_letters_newest_first() {
    for h in each_engine().await {
        let h = h.as_ref();
        // The newest dead letter has the lowest key, so a scan that stops partway through the key index would
        // miss that dead letter.
        let rows = ["D", "C", "B", "A"].map(|key| row(key, key));
        create_dead_letters(h, &[row("X", "X").queue("other")]).await;
        create_dead_letters(h, &rows).await;
        h.set_counts(h.rows().await[0].seq, 5, 3).await;
        let waiting = row("W", "W");
        let ids = vec![rows[0].id, rows[2].id, rows[0].id, waiting.id, Uuid::now_v7()];
        insert(h, &[waiting]).await;
        let store = h.store().await;
        for (selection, limit, expected) in [
            (Selection::All, 100, "ABCDX"),
            (Selection::All, 1, "A"),
            (Selection::All, 0, ""),
            (Selection::Queue("other".into()), 100, "X"),
            (Selection::Queue("unknown".into()), 100, ""),
            (Selection::Ids(ids), 100, "BD"),
            (Selection::Ids(Vec::new()), 100, ""),
        ] {
            let listed = store.failed(&selection, limit).await.expect("list");
            let keys: String = listed.iter().map(|event| event.aggregate_id.as_str()).collect();
            assert_eq!(keys, expected, "{selection:?}, limit {limit}");
        }
    }
}

#[tokio::test]
async fn retries_and_discards_only_the_selected_dead_letters() {
    for h in each_engine().await {
        let h = h.as_ref();
        let rows = [row("A", "A1"), row("B", "B1")];
        let mut relay = create_dead_letters(h, &rows).await;
        create_dead_letters(h, &[row("X", "X1").queue("other")]).await;
        insert(h, &[row("A", "A2"), row("B", "B2")]).await;
        relay.expect_nothing().await;
        let store = Arc::clone(&relay.store);

        assert_eq!(store.retry_failed(&Selection::Ids(Vec::new())).await.expect("retry"), 0);
        assert_eq!(store.discard_failed(&Selection::Ids(Vec::new())).await.expect("discard"), 0);
        assert_eq!(store.retry_failed(&Selection::Ids(vec![rows[0].id; 2])).await.expect("retry"), 1);
        assert_eq!(relay.drain().await, ["A1", "A2"]);
        assert_eq!(store.discard_failed(&Selection::Queue("default".into())).await.expect("discard"), 1);
        assert_eq!(relay.drain().await, ["B2"]);
        assert_eq!(h.rows().await[1].receipt.as_deref(), Some(DISCARDED));

        let remaining = store.failed(&Selection::All, 100).await.expect("list");
        assert_eq!(remaining.iter().map(|event| event.queue.as_str()).collect::<Vec<_>>(), ["other"]);
        assert_eq!(store.operate().expect("admin").actions(10).await.expect("read the audit log"), []);
        h.assert_invariants().await;
    }
}

#[tokio::test]
async fn retries_more_dead_letters_than_fit_in_one_batch() {
    for h in each_engine().await {
        let rows: Vec<_> = (0..501).map(|n| row(&format!("K{n}"), "x")).collect();
        let relay = create_dead_letters(h.as_ref(), &rows).await;
        assert_eq!(relay.store.retry_failed(&Selection::All).await.expect("retry"), 501);
        assert!(h.rows().await.iter().all(|row| row.status == "PENDING"));
        h.assert_invariants().await;
    }
}

#[tokio::test]
async fn store_without_an_admin_interface_returns_an_error() {
    let h = SqliteHarness::new().await;
    let store = WithoutAdmin { inner: h.store().await };
    for (action, error) in [
        ("list", store.failed(&Selection::All, 1).await.err()),
        ("retry", store.retry_failed(&Selection::All).await.err()),
        ("discard", store.discard_failed(&Selection::All).await.err()),
    ] {
        let Some(StoreError::Unfit(message)) = error else { panic!("expected Unfit, got {error:?}") };
        assert!(message.starts_with(&format!("cannot {action} dead letters")), "{message}");
        assert!(message.contains("AdminStore"), "{message}");
    }
}
