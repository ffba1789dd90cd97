//! Encodes the bodies of successful responses.

use std::io::Write;

use outbox_runtime::jobs::dispatch::{Claim, ClaimedJob};
use outbox_store::jobs::JobStatus;
use serde::Serialize;
use tokio::time::Instant;

/// The estimated size of a job without its payload, used to preallocate the buffer.
const METADATA_BYTES: usize = 512;

/// Encodes the result of a claim. `received_at` is when the request arrived.
pub(crate) fn jobs(Claim { jobs, is_held_back }: &Claim, received_at: Instant) -> Vec<u8> {
    let mut out = b"{".to_vec();
    push_jobs(&mut out, jobs, received_at);
    out.extend_from_slice(if *is_held_back { b",\"held_back\":true}\n" } else { b"}\n" });
    out
}

/// Encodes the result of acks that have asked for jobs.
pub(crate) fn results_and_jobs(
    tokens: &[String],
    statuses: &[JobStatus],
    jobs: &[ClaimedJob],
    received_at: Instant,
) -> Vec<u8> {
    let mut out = b"{".to_vec();
    push_results(&mut out, tokens, statuses);
    out.push(b',');
    push_jobs(&mut out, jobs, received_at);
    out.extend_from_slice(b"}\n");
    out
}

/// Encodes the status of each report.
pub(crate) fn results(tokens: &[String], statuses: &[JobStatus]) -> Vec<u8> {
    let mut out = b"{".to_vec();
    push_results(&mut out, tokens, statuses);
    out.extend_from_slice(b"}\n");
    out
}

/// Payloads are copied without being parsed, so large numbers keep their precision.
fn push_jobs(out: &mut Vec<u8>, jobs: &[ClaimedJob], received_at: Instant) {
    out.reserve(jobs.iter().map(|job| METADATA_BYTES + job.event.payload.len()).sum());
    out.extend_from_slice(br#""jobs":["#);
    for (index, ClaimedJob { token, queue, event, attempt, max_attempts, lease, leased_at, .. }) in
        jobs.iter().enumerate()
    {
        if index > 0 {
            out.push(b',');
        }
        let (lost_count, lease) = (event.lost_count, lease.as_secs_f64());
        let offset = leased_at.saturating_duration_since(received_at).as_secs_f64();
        // Writing to memory cannot fail.
        let _ = write!(out, r#"{{"token":"{token}","attempt":{attempt},"max_attempts":{max_attempts},"#);
        let _ = write!(out, r#""lost_count":{lost_count},"lease_seconds":{lease},"#);
        let _ = write!(out, r#""lease_offset_seconds":{offset},"#);
        outbox_sinks::internal::push_event_fields(out, event, queue, event.destination.as_deref());
        out.push(b'}');
    }
    out.push(b']');
}

fn push_results(out: &mut Vec<u8>, tokens: &[String], statuses: &[JobStatus]) {
    #[derive(Serialize)]
    struct Item<'a> {
        token: &'a str,
        status: JobStatus,
    }

    let results: Vec<_> =
        tokens.iter().zip(statuses).map(|(token, &status)| Item { token, status }).collect();
    out.extend_from_slice(br#""results":"#);
    serde_json::to_writer(out, &results).expect("the results contain only strings");
}
