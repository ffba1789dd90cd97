//! Tests the feature `opentelemetry`.

use outbox_worker::{Job, JobError};
use tracing_subscriber::layer::SubscriberExt;

use crate::fixture::{Db, HOUR, Step, queue, step};

const TRACEPARENT: &str = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01";

async fn enqueue_next(_: Job<Step>, db: Db) -> Result<(), JobError> {
    db.enqueue([step("next").delay(HOUR)]).await;
    Ok(())
}

/// Without an SDK, a span has the ids of its parent.
#[tokio::test]
async fn a_handler_runs_in_the_trace_of_its_job() {
    tracing::subscriber::set_global_default(
        tracing_subscriber::registry().with(tracing_opentelemetry::layer()),
    )
    .unwrap();
    let db = Db::sqlite().await;
    let traced = step("traced").header("traceparent", TRACEPARENT).header("tracestate", "vendor=1");
    db.enqueue(
        [traced, step("invalid").header("traceparent", "00-1")].map(|job| job.aggregate("Order", "1")),
    )
    .await;
    db.worker().await.queue(queue().handle(enqueue_next)).run_once().await.unwrap();
    let headers = db
        .texts("SELECT coalesce(headers, '') FROM outbox_tasks WHERE status = 'PENDING' ORDER BY seq")
        .await;
    assert_eq!(headers, [&format!(r#"{{"traceparent":"{TRACEPARENT}","tracestate":"vendor=1"}}"#), ""]);
}
