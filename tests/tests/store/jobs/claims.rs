//! Tests which jobs a claim returns, and the leases that they get.

use outbox_store::jobs::{JobReport, JobsClaimed, LeaseRequest};
use outbox_tests::contract::{When, insert, row};

use super::worker::{ACK, HOUR, REQUEUE, Worker};
use crate::engines::on_each_engine;

#[tokio::test]
async fn earlier_delayed_jobs_wait_for_the_running_job_of_their_key() {
    on_each_engine(async |h| {
        let mut worker = Worker::new(h).await;
        for (report, rest) in [(ACK, &["A1", "A2", "A4"][..]), (REQUEUE, &["A1", "A2", "A3", "A4"])] {
            let delayed = insert(h, &["A1", "A2"].map(|label| row("A", label).when(When::In(HOUR)))).await;
            insert(h, &[row("A", "A3"), row("A", "A4")]).await;
            let [running] = worker.expect(["A3"]).await;
            h.make_due(&delayed).await;
            worker.expect([]).await;
            h.assert_invariants().await;
            worker.report(running, report).await;
            for label in rest {
                let [token] = worker.expect([label]).await;
                worker.report(token, ACK).await;
            }
        }
    })
    .await;
}

#[tokio::test]
async fn each_request_gets_its_own_worker_name_and_lease() {
    on_each_engine(async |h| {
        insert(h, &[row("A", "A1"), row("B", "B1"), row("C", "C1")]).await;
        let mut worker = Worker::new(h).await;
        let requests = [3, 1, 2, 4].map(|n| LeaseRequest::new(format!("wörker '{n}'").into(), HOUR * n));
        let claimed = worker.claimer.claim_jobs(&requests, false).await.unwrap();
        let JobsClaimed::Jobs(jobs) = claimed else { panic!("expected jobs, got {claimed:?}") };
        assert_eq!(jobs.len(), 3);
        let assert_leases = async || {
            let in_flight = h.in_flight().await;
            for (job, request) in jobs.iter().zip(&requests) {
                let select = format!("SELECT worker FROM outbox_claims WHERE token = {}", job.token.claim);
                assert_eq!(h.texts(&select).await, [&*request.worker]);
                let (_, relay, left) = in_flight.iter().find(|(seq, ..)| *seq == job.event.seq).unwrap();
                assert_eq!(relay, "relay-0");
                assert!(left.abs_diff(request.lease) < HOUR / 2, "{left:?} left for {request:?}");
            }
        };
        assert_leases().await;
        h.expire_claims().await;
        for job in &jobs {
            worker.report(job.token, JobReport::Heartbeat).await;
        }
        assert_leases().await;
    })
    .await;
}
