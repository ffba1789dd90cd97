//! Tests that a move needs no pause, keeps the order of each key, and never leaves a queue stopped without a report.

use std::collections::HashMap;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use outbox_sinks::scripted::{Controller, Reply};
use outbox_tests::HANG_TIMEOUT;
use outbox_tests::endpoints::assert_contains;
use outbox_tests::fixture::{Engine, Fixture, on_both_engines};
use outbox_tests::process::wait_until;
use outbox_tests::stall::kill_in_second_batch;

use crate::bulk_actions::words;

const IN_ASIDE: &str = "SELECT count(*) FROM outbox_tasks WHERE queue = 'aside'";
const UNSENT: &str = "SELECT count(*) FROM outbox_tasks WHERE status <> 'PUBLISHED'";
const HELD: &str = "SELECT count(held_until) FROM outbox_queues";

async fn setup(engine: Engine, reply: Reply) -> Result<(Fixture, Controller)> {
    let sink = Controller::bind(move |_| reply.clone()).await?;
    let queue = "{ sink = \"out\", batch = 5, lease = \"10m\", publish_timeout = \"5m\" }";
    let template = format!(
        "[queues]\ndefault = {queue}\naside = {queue}\n[sinks]\nout = {{ type = \"scripted\", relay = \"RELAY\", address = \"{}\" }}\n",
        sink.address()
    );
    Ok((Fixture::new(engine, template).await?, sink))
}

/// Inserts events whose keys and types are SQL expressions of the event's number `i`.
async fn insert(fixture: &mut Fixture, count: u32, key: &str, event_type: &str) -> Result<()> {
    let sql = format!(
        "WITH RECURSIVE g(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM g WHERE i < {count})
         INSERT INTO outbox_tasks (aggregate_type, aggregate_id, event_type) SELECT 'Order', CAST({key} AS TEXT), {event_type} FROM g"
    );
    fixture.execute(&sql).await
}

/// Waits until every event is delivered, and checks the order at the receiver.
async fn arrive_in_order(fixture: &mut Fixture, sink: &Controller) -> Result<()> {
    fixture.until(UNSENT, 0, HANG_TIMEOUT).await?;
    let ids = fixture.texts("SELECT CAST(id AS TEXT) FROM outbox_tasks ORDER BY seq").await?;
    let positions: HashMap<_, _> = ids.into_iter().zip(0..).collect();
    let (delivered, mut latest) = (sink.delivered(), HashMap::new());
    assert_eq!(delivered.len(), positions.len());
    for delivery in delivered {
        let position = positions[&delivery.id.to_string()];
        ensure!(latest.insert(delivery.aggregate_id, position) < Some(position), "{} came late", delivery.id);
    }
    fixture.check_invariants().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_move_and_its_undo_break_the_order_of_keys_only_on_request() -> Result<()> {
    on_both_engines(async |engine| {
        let (mut fixture, _sink) = setup(engine, Reply::Ack).await?;
        insert(&mut fixture, 12, "i % 3", "CASE WHEN i % 2 = 0 THEN 'a' ELSE 'b' END").await?;
        let command = "move --queue default --type a --to aside";
        assert_contains(
            &fixture.outbox_fails(&words(command))?,
            &["3 keys", "stay behind", "--allow-reordering"],
        );
        assert_eq!(fixture.number(IN_ASIDE).await?, 0);
        fixture.outbox(&words(&format!("{command} --allow-reordering")))?;
        assert_eq!(fixture.number(IN_ASIDE).await?, 6);

        fixture.execute("UPDATE outbox_tasks SET status = 'PUBLISHED' WHERE queue = 'default'").await?;
        assert_contains(
            &fixture.outbox_fails(&words("actions undo 1"))?,
            &["already sent later events of 3 keys"],
        );
        assert_eq!(fixture.number(IN_ASIDE).await?, 6);
        fixture.outbox(&words("actions undo 1 --allow-reordering"))?;
        assert_eq!(fixture.number(IN_ASIDE).await?, 0);
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_move_waits_for_the_claims_of_its_keys_only_and_keeps_an_operators_pause() -> Result<()> {
    on_both_engines(async |engine| {
        let (mut fixture, sink) = setup(engine, Reply::Hold).await?;
        insert(&mut fixture, 1, "'sending'", "'a'").await?;
        let relay = fixture.relay("relay")?;
        wait_until("the first delivery", HANG_TIMEOUT, || sink.delivered().len() == 1)?;
        for queue in ["default", "aside"] {
            fixture.outbox(&["pause", queue])?;
        }
        insert(&mut fixture, 3, "'sending'", "'a'").await?;
        insert(&mut fixture, 2, "'other'", "'a'").await?;
        fixture.until("SELECT count(*) FROM outbox_relays", 1, HANG_TIMEOUT).await?;
        assert_contains(&fixture.outbox(&words("move --key Order/other --to aside"))?, &["can overtake"]);

        let mut moving = fixture.start(&words("move --queue default --to aside"))?;
        fixture.until(HELD, 2, HANG_TIMEOUT).await.with_context(|| moving.log())?;
        fixture.outbox(&words("resume default"))?;
        assert_eq!(fixture.number(IN_ASIDE).await?, 2);
        sink.set_script(|_| Reply::Ack);
        sink.answer_held(|_| Some(Reply::Ack));
        ensure!(moving.wait(HANG_TIMEOUT)?.success(), "{}", moving.log());
        assert_eq!((fixture.number(IN_ASIDE).await?, fixture.number(HELD).await?), (5, 0));
        assert_eq!(fixture.texts("SELECT queue FROM outbox_queues WHERE paused").await?, ["aside"]);
        fixture.outbox(&words("resume aside"))?;
        arrive_in_order(&mut fixture, &sink).await.with_context(|| relay.log())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_killed_move_is_reported_and_keeps_the_order_until_it_is_finished_or_undone() -> Result<()> {
    on_both_engines(async |engine| {
        for (command, moved) in [("actions resume 1", 650), ("actions undo 1", 0)] {
            let (mut fixture, sink) = setup(engine, Reply::Ack).await?;
            insert(&mut fixture, 600, "CASE WHEN i <= 25 THEN i + 100 ELSE i % 100 END", "'a'").await?;
            kill_in_second_batch(&mut fixture, &words("move --queue default --to aside")).await?;
            // A relay ends any other action after a week.
            fixture.backdate("outbox_actions", "lease_until", Duration::from_hours(8 * 24)).await?;
            // Half of these follow keys that have already moved whole.
            insert(&mut fixture, 50, "CASE WHEN i <= 25 THEN i + 100 ELSE i END", "'b'").await?;
            fixture.outbox(&words("run --once"))?;
            assert!(sink.delivered().is_empty());
            for report in
                [fixture.outbox_fails(&words("check"))?, fixture.outbox_fails(&words("resume default"))?]
            {
                assert_contains(&report, &["unfinished move"]);
            }
            assert_contains(&fixture.outbox(&words("why"))?, &["actions resume 1"]);
            assert_contains(
                &fixture.outbox_fails(&words("actions abort 1"))?,
                &["100 keys", "--allow-reordering"],
            );
            let relay = fixture.relay("relay")?;
            fixture.outbox(&words(command))?;
            arrive_in_order(&mut fixture, &sink).await.with_context(|| relay.log())?;
            assert_eq!((fixture.number(IN_ASIDE).await?, fixture.number(HELD).await?), (moved, 0));
        }
        Ok(())
    })
    .await
}
