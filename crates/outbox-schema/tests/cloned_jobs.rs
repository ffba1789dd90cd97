//! Tests which aggregate id a job has after it is cloned and changed.

use std::collections::HashSet;

use outbox_schema::{KEYLESS_JOB_TYPE, NewEvent};
use uuid::Uuid;

const CHANGES: [fn(NewEvent, u8) -> NewEvent; 5] = [
    |job, number| job.bytes([number]),
    |job, number| job.header("user", number.to_string()),
    |job, number| job.queue(number.to_string()),
    |job, number| job.id(Uuid::from_u128(number.into())),
    |job, number| job.idempotency_key(number.to_string()),
];

#[test]
fn different_jobs_from_one_template_have_different_aggregate_ids() {
    for prepare in CHANGES {
        for change in CHANGES {
            let template = prepare(NewEvent::keyless(), 0);
            // An original keeps an event id that has been read, but must not keep its aggregate id.
            assert_eq!(template.clone().event_id(), template.event_id());
            let jobs = [
                template.clone(),
                change(template.clone(), 1),
                change(template.clone(), 2),
                change(template, 3),
            ];
            let ids: HashSet<_> = jobs.iter().map(NewEvent::get_aggregate_id).collect();
            assert_eq!(ids.len(), jobs.len(), "{jobs:?}");
        }
    }
}

#[test]
fn a_retry_with_an_unchanged_clone_has_the_same_ids() {
    for change in CHANGES {
        let job = change(NewEvent::keyless(), 1);
        let retry = change(job.clone(), 1).header("traceparent", "00-1-2-01");
        assert_eq!((retry.event_id(), retry.get_aggregate_id()), (job.event_id(), job.get_aggregate_id()));
    }
}

#[test]
fn a_job_that_was_never_cloned_keeps_its_aggregate_id() {
    for change in CHANGES {
        let job = NewEvent::keyless();
        let id = job.get_aggregate_id().to_owned();
        assert_eq!(change(job, 1).get_aggregate_id(), id);
    }
}

#[test]
fn a_chosen_aggregate_id_is_never_replaced() {
    let job = NewEvent::keyless();
    for (template, expected) in [
        (NewEvent::new(KEYLESS_JOB_TYPE, "7"), "7"),
        (job.clone().aggregate("Account", "7"), "7"),
        (job.clone().aggregate(KEYLESS_JOB_TYPE, job.get_aggregate_id()), job.get_aggregate_id()),
        (job.clone().event_type("index").unique_key("7"), "index/7"),
        (job.clone().unique_key("7").event_type("index"), "index/7"),
    ] {
        for change in CHANGES {
            assert_eq!(change(template.clone(), 1).get_aggregate_id(), expected);
        }
    }
}
