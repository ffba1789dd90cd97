//! Tests repeated, stale and malformed reports, through the store and through `outbox_ack`.

use std::time::Duration;

use outbox_store::jobs::{JobReport, JobStatus, JobToken};
use outbox_store::{EventFilter, JobPolicy, Published};
use outbox_tests::contract::{insert, row};
use outbox_tests::harness::{SqlHarness, SqliteHarness};

use super::worker::{ACK, REQUEUE, SNOOZE, Worker, nack};
use crate::engines::on_each_engine;

#[tokio::test]
async fn only_an_ack_can_be_repeated_and_it_changes_nothing() {
    on_each_engine(async |h| {
        insert(h, &[row("A", "A1"), row("B", "B1")]).await;
        let mut worker = Worker::new(h).await;
        let [a, b] = worker.expect(["A1", "B1"]).await;
        worker.report(a, JobReport::Ack { result: Some("first".to_owned()) }).await;
        h.begin_ack(&b.to_string()).await.unwrap().commit().await;
        let rows = h.rows().await;
        assert_eq!((rows[0].receipt.as_deref(), &rows[0].last_error), (Some("first"), &None));
        for token in [a, b] {
            worker.report(token, JobReport::Ack { result: Some("second".to_owned()) }).await;
            for report in [JobReport::Heartbeat, nack(false), nack(true), SNOOZE, REQUEUE] {
                assert_eq!(worker.try_report(token, report).await, JobStatus::Lost);
            }
        }
        assert_eq!(worker.try_report(JobToken::new(a.id, b.claim), ACK).await, JobStatus::Lost);
        assert_eq!(h.rows().await, rows);
    })
    .await;
}

#[tokio::test]
async fn a_batch_of_acks_completes_each_job_once_with_its_own_result() {
    on_each_engine(async |h| {
        insert(h, &["A", "B", "C"].map(|key| row(key, key))).await;
        let mut worker = Worker::new(h).await;
        let [a, b, running] = worker.expect(["A", "B", "C"]).await;
        let mut policy = JobPolicy::default();
        policy.published = Published::Delete;
        worker.replace_policy(&policy).await;
        insert(h, &[row("D", "D")]).await;
        let [deleted] = worker.expect(["D"]).await;

        let mismatched = JobToken::new(running.id, a.claim);
        let acks = [(deleted, "d"), (b, "b"), (mismatched, "c"), (a, "a"), (b, "repeated")];
        let acks = acks.map(|(token, result)| (token, JobReport::Ack { result: Some(result.to_owned()) }));
        let replies = worker.jobs().report(&acks).await.unwrap();
        let finished: Vec<_> = replies.iter().map(|reply| reply.finished.is_some()).collect();
        assert_eq!(finished, [true, true, false, true, false]);
        assert_eq!((replies[2].status, replies[4].status), (JobStatus::Lost, JobStatus::Ok));
        let rows = h.rows().await;
        let results: Vec<_> = rows.iter().map(|row| (row.settled, row.receipt.as_deref())).collect();
        assert_eq!(results, [(true, Some("a")), (true, Some("b")), (false, None)]);
        worker.report(running, JobReport::Heartbeat).await;
    })
    .await;
}

#[tokio::test]
async fn a_result_is_stored_whole_or_replaced_by_a_note_and_lists_read_only_its_start() {
    on_each_engine(async |h| {
        insert(h, &["A", "B", "C", "D"].map(|key| row(key, key))).await;
        let mut worker = Worker::new(h).await;
        let tokens = worker.expect(["A", "B", "C", "D"]).await;
        let largest = "é".repeat(32 << 10);
        for (tokens, result) in tokens.chunks(2).zip([largest.clone(), format!("{largest}!")]) {
            let ack = match h.concurrent_writers() {
                true => format!("SELECT outbox_ack('{}', '{result}')", tokens[0]),
                false => {
                    format!("INSERT INTO outbox_ack (token, result) VALUES ('{}', '{result}')", tokens[0])
                }
            };
            h.sql(&ack).await;
            worker.report(tokens[1], JobReport::Ack { result: Some(result) }).await;
        }
        let note = "result not stored: it has 65537 bytes, but at most 65536 are allowed";
        let rows = h.rows().await;
        let receipts: Vec<_> =
            rows.iter().map(|row| row.receipt.as_deref().filter(|_| row.settled).unwrap()).collect();
        assert!(receipts == [&largest, &largest, note, note], "{:?}", receipts.iter().map(|text| text.len()));

        let admin = worker.store.admin();
        assert_eq!(admin.event_history(rows[0].id).await.unwrap().unwrap().event.receipt, Some(largest));
        let listed = admin.find(&EventFilter::default(), 10, 10).await.unwrap().events;
        let lengths = listed.iter().map(|event| event.receipt.as_ref().unwrap().chars().count());
        assert_eq!(lengths.max(), Some(1000));
    })
    .await;
}

#[tokio::test]
async fn only_a_requested_snooze_resets_lost_count_and_it_keeps_the_attempts() {
    on_each_engine(async |h| {
        let seqs = insert(h, &["A", "B", "C", "D", "E"].map(|key| row(key, key))).await;
        for seq in seqs {
            h.set_counts(seq, 1, 2).await;
        }
        let mut worker = Worker::new(h).await;
        let tokens = worker.expect(["A", "B", "C", "D", "E"]).await;
        let [later, now] = [None, Some(Duration::ZERO)].map(|delay| JobReport::RequestedSnooze { delay });
        let reports = tokens.into_iter().zip([SNOOZE, later.clone(), REQUEUE, now, nack(false)]);
        worker.jobs().report(&reports.collect::<Vec<_>>()).await.unwrap();
        assert_eq!(worker.try_report(tokens[0], later).await, JobStatus::Lost);
        let counts: Vec<_> = h.rows().await.iter().map(|row| (row.retry_count, row.lost_count)).collect();
        assert_eq!(counts, [(1, 2), (1, 0), (1, 2), (1, 0), (2, 2)]);
    })
    .await;
}

#[tokio::test]
async fn only_the_history_keeps_a_stack_trace_and_snoozes_are_only_counted() {
    on_each_engine(async |h| {
        insert(h, &[row("A", "A1")]).await;
        let (mut worker, trace) = (Worker::new(h).await, "mailbox\nis full\u{c}  at send");
        let (nack, snoozed) = (JobReport::nack(trace.to_owned(), false), "snoozed by the worker");
        for (report, last_error, snoozes, reason) in [
            (SNOOZE, snoozed, 1, None),
            (nack, "mailbox\nis full", 0, None),
            (SNOOZE, snoozed, 1, None),
            (JobReport::snooze(None, "server is down\n  at send", false), snoozed, 2, Some("server is down")),
            (REQUEUE, snoozed, 2, Some("server is down")),
            (JobReport::interrupted(), snoozed, 2, Some("server is down")),
        ] {
            let [token] = worker.expect(["A1"]).await;
            worker.report(token, report).await;
            let history = worker.store.admin().event_history(token.id).await.unwrap().unwrap();
            assert_eq!(history.event.last_error.as_deref(), Some(last_error));
            assert_eq!((history.snooze_count, history.snooze_reason.as_deref()), (snoozes, reason));
            h.make_due(&[]).await;
        }
        assert_eq!(h.texts("SELECT error FROM outbox_tries").await, ["mailbox\nis full\n  at send"]);
        assert_eq!(h.texts("SELECT worker FROM outbox_tries").await, ["worker"]);
        h.sql("DELETE FROM outbox_tasks").await;
        h.sql("DELETE FROM outbox_blocked_keys").await;
        assert!(h.texts("SELECT reason FROM outbox_snoozes").await.is_empty());
    })
    .await;
}

#[tokio::test]
async fn a_deleted_job_blocks_its_key_until_the_worker_reports() {
    on_each_engine(async |h| {
        let mut worker = Worker::new(h).await;
        for report in [ACK, nack(false), REQUEUE] {
            let seqs = insert(h, &[row("A", "A1"), row("A", "A2")]).await;
            let [deleted] = worker.expect(["A1"]).await;
            h.delete_row(seqs[0]).await;
            assert_eq!(worker.try_report(deleted, JobReport::Heartbeat).await, JobStatus::Cancelled);
            worker.expect([]).await;
            assert_eq!(worker.try_report(deleted, report).await, JobStatus::Cancelled);
            let [next] = worker.expect(["A2"]).await;
            worker.report(next, ACK).await;
        }
    })
    .await;
}

#[tokio::test]
async fn outbox_ack_rejects_malformed_and_stale_tokens() {
    on_each_engine(async |h| {
        insert(h, &[row("A", "A1"), row("B", "B1")]).await;
        let mut worker = Worker::new(h).await;
        let [stale, other] = worker.expect(["A1", "B1"]).await;
        worker.report(stale, REQUEUE).await;
        let [live] = worker.expect(["A1"]).await;
        let assert_rejected = async |token: &str, expected| {
            let error = h.begin_ack(token).await.err().map(|error| error.to_string());
            assert!(error.as_ref().is_some_and(|error| error.contains(expected)), "{token:?}: {error:?}");
        };
        for token in
            ["", "é", "ID", "ID.", ".N", "ID.Nx", "ID.N\n", " ID.N", "ID.+N", "ID.9223372036854775808"]
        {
            let token = token.replace("ID", &live.id.to_string()).replace('N', &live.claim.to_string());
            assert_rejected(&token, "malformed job token").await;
        }
        for token in [stale, JobToken::new(live.id, other.claim), JobToken::new(live.id, i64::MAX)] {
            assert_rejected(&token.to_string(), "outbox_lease_lost").await;
        }
        h.begin_ack(&live.to_string()).await.unwrap().commit().await;
        // A second transaction would apply the job's writes twice.
        assert_rejected(&live.to_string(), "outbox_lease_lost").await;
        assert_eq!(h.claims().await, [other.claim]);
    })
    .await;
}

/// SQLite normally lets a transaction commit after one of its statements has failed.
#[tokio::test]
async fn a_rejected_ack_rolls_back_the_sqlite_transaction() {
    let h = SqliteHarness::new().await;
    let db = rusqlite::Connection::open(h.path()).unwrap();
    for token in [None, Some("x"), Some("0198f0c2-7e1a-7c3e-9d4e-2f1b6a5c8d90.1")] {
        db.execute_batch("BEGIN IMMEDIATE; INSERT INTO outbox_enqueue_job (queue, type) VALUES ('q', 't')")
            .unwrap();
        db.execute("INSERT INTO outbox_ack (token) VALUES (?)", [token]).unwrap_err();
        db.execute_batch("COMMIT").unwrap_err();
    }
    assert_eq!(h.texts("SELECT queue FROM outbox_tasks").await, [""; 0]);
}

/// The update removes the key's blocked-key record, so only the job's claim makes the next job wait.
#[tokio::test]
async fn a_job_completed_with_plain_sql_blocks_its_key_until_the_worker_reports() {
    on_each_engine(async |h| {
        insert(h, &[row("A", "A1")]).await;
        let mut worker = Worker::new(h).await;
        let [running] = worker.expect(["A1"]).await;
        h.sql("UPDATE outbox_tasks SET status = 'PUBLISHED'").await;
        worker.expect([]).await;
        insert(h, &[row("A", "A2")]).await;
        worker.expect([]).await;
        let replies = worker.jobs().report(&[(running, ACK)]).await.expect("report");
        assert_eq!(replies[0].status, JobStatus::Cancelled);
        worker.expect(["A2"]).await;
    })
    .await;
}
