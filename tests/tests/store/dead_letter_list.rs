//! Tests `list_dead_letters` on real databases.

use outbox_store::{OnFailed, Selection, Verdict};
use outbox_tests::contract::{Harness, NewRow, Relay, StoreExt, insert, row};
use outbox_tests::harness::each_engine;
use uuid::Uuid;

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
