//! Extends the reference model with the merging of unique jobs.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use outbox_schema::UNIQUE_JOB_TYPE;
use outbox_store::Payload;
use outbox_store::jobs::poison::SUSPECT_LOST_COUNT;
use outbox_tests::contract::{Available, NewRow, Row, When};
use rand::RngExt;
use time::OffsetDateTime;

use super::case::{Case, HOUR};
use super::reference::UNIQUE_PREFIX;

/// The byte limit of a case with large requests. Two of those often exceed it.
pub(super) const SMALL_BATCH_BYTES: u64 = 3000;

/// The delay of a request that is no part of a burst. The others have one hour.
pub(super) const LONG_DELAY: Duration = Duration::from_hours(3);

/// What the model knows about the requests for unique jobs. They are numbered, and have their number in the payload and in a header.
#[derive(Default)]
pub(super) struct Requests {
    count: u32,
    /// The highest number that has run, by queue and key.
    newest_runs: BTreeMap<(String, String), u32>,
    /// The rows that were running when another job of their key started. A further attempt may have an older payload.
    overtaken: BTreeSet<i64>,
    /// Whether an operator, fan-out or a late commit has added requests out of order.
    is_reordered: bool,
}

impl Requests {
    /// Records that rows with these keys have entered a queue, possibly behind newer ones.
    pub(super) fn reorder<'k>(&mut self, mut keys: impl Iterator<Item = &'k String>) {
        self.is_reordered |= keys.any(|key| key.starts_with(UNIQUE_PREFIX));
    }
}

/// The row of a unique job, and the number of the request whose payload it has.
pub(super) struct Request {
    row: Row,
    number: u32,
}

impl Request {
    fn is_new(&self) -> bool {
        self.row.status == "PENDING" && self.row.last_error.is_none()
    }

    fn may_merge_into(&self, job: &Row) -> bool {
        let age = OffsetDateTime::now_utc().unix_timestamp() - job.updated_at / 1_000_000;
        let ends_burst = job.available == Available::Due && age > HOUR.as_secs().cast_signed();
        self.is_new()
            && match self.row.available {
                Available::Later(seconds) => ends_burst && seconds < LONG_DELAY.as_secs() / 2,
                _ => true,
            }
    }
}

impl Case<'_> {
    pub(super) fn make_unique(&mut self, row: &mut NewRow) {
        self.requests.count += 1;
        let number = self.requests.count;
        let is_large = self.policy.batch_bytes == SMALL_BATCH_BYTES && self.rng.random();
        let padding = " ".repeat(if is_large { self.rng.random_range(2000..4000) } else { 0 });
        UNIQUE_JOB_TYPE.clone_into(&mut row.aggregate_type);
        (row.aggregate_id, row.priority) = (format!("{UNIQUE_PREFIX}{}", self.rng.random_range(0..2)), 0);
        row.payload = Payload::Json(format!("[{number}{padding}]").into());
        row.headers = Some(format!(r#"{{"number": "{number}"}}"#));
        if self.rng.random_bool(0.3) {
            row.when = When::In(LONG_DELAY);
        }
    }

    /// Makes some of the unique jobs in `seqs` look as if they had waited for longer than the delay of a burst.
    pub(super) async fn end_bursts(&mut self, seqs: &[i64]) {
        let waited = if self.h.concurrent_writers() { "interval '90 min'" } else { "5400000" };
        for seq in seqs {
            if self.model.rows[seq].key.starts_with(UNIQUE_PREFIX) && self.rng.random() {
                self.log_step(format!("job {seq} has waited for its delay"));
                let times = format!("created_at = created_at - {waited}, updated_at = updated_at - {waited}");
                self.h
                    .sql(&format!("UPDATE outbox_tasks SET {times} WHERE seq = {seq} AND last_error IS NULL"))
                    .await;
            }
        }
    }

    /// Reads the rows of all unique jobs, unless they are all finished.
    pub(super) async fn read_requests(&mut self) -> Vec<Request> {
        if self
            .model
            .rows
            .values()
            .all(|entry| !entry.key.starts_with(UNIQUE_PREFIX) || entry.state.is_done())
        {
            return Vec::new();
        }
        let select =
            "SELECT '[' || CAST(payload AS text) || ', ' || CAST(headers AS text) || ']' FROM outbox_tasks
                      WHERE aggregate_type = 'outbox-unique' ORDER BY seq";
        let rows = self.h.rows().await.into_iter().filter(|row| row.key.starts_with(UNIQUE_PREFIX));
        let request = |(row, text): (Row, String)| {
            let ([number], headers): ([u32; 1], serde_json::Value) =
                serde_json::from_str(&text).expect("JSON");
            // A fan-out copy has other headers.
            let is_match =
                headers.get("number").is_none_or(|header| header.as_str() == Some(&number.to_string()));
            assert!(is_match, "the headers of {row:?} belong to another payload");
            Request { row, number }
        };
        rows.zip(self.h.texts(select).await).map(request).collect()
    }

    /// Asserts that a claim has merged exactly the duplicates of the jobs that it started for the first time, and that each row has
    /// the right payload.
    pub(super) async fn record_merges(&mut self, before: &[Request]) {
        if before.is_empty() {
            return;
        }
        let after = self.read_requests().await;
        let mut by_key: BTreeMap<_, Vec<_>> = BTreeMap::new();
        for old in before {
            let new = after.iter().find(|new| new.row.seq == old.row.seq);
            by_key.entry((old.row.queue.clone(), old.row.key.clone())).or_default().push((old, new));
        }
        for (key, changes) in by_key {
            self.record_merges_of_key(&changes);
            self.record_runs(key, &changes);
        }
    }

    fn record_merges_of_key(&mut self, changes: &[Change<'_>]) {
        let has_started =
            |(old, new): &&Change<'_>| old.is_new() && new.is_some_and(|new| new.row.last_error.is_some());
        let is_merged = |(old, new): &Change<'_>| old.is_new() && new.is_none_or(|new| new.row.settled);
        let job = changes.iter().find(has_started).map(|(old, _)| &old.row);
        let is_in_run = |change: &&Change<'_>| is_merged(change) || Some(&change.0.row) == job;
        let newest = changes.iter().rfind(is_in_run).map(|(old, _)| old);
        for change @ (old, new) in changes.iter().filter(|(old, _)| old.row.status == "PENDING") {
            let row = &old.row;
            if is_merged(change) {
                self.log_step(format!("  job {} is merged", row.seq));
                let job =
                    job.unwrap_or_else(|| panic!("{row:?} was merged, but no job of its key has started"));
                assert!(old.may_merge_into(job), "{row:?} was merged into {job:?} before its time");
                assert!(new.is_none_or(|new| new.row.receipt == Some(format!("merged into {}", job.id))));
                self.model.entry(row.seq).state = self.model.acked;
                continue;
            }
            let new = new.expect("only merged rows are deleted");
            let (Some(job), Some(newest)) = (job, newest) else {
                assert_eq!(new.number, old.number, "the payload of {row:?} has changed");
                continue;
            };
            if row == job {
                assert_eq!(new.number, newest.number, "the payload of the job {row:?}");
            // A manual change can make a unique job ready, which hides it from the search. A suspect may have been in the claim.
            } else if row.available != Available::Ready && row.lost_count < SUSPECT_LOST_COUNT.into() {
                let may_be_too_large =
                    self.policy.batch_bytes == SMALL_BATCH_BYTES && row.seq > newest.row.seq;
                assert!(!old.may_merge_into(job) || may_be_too_large, "{row:?} was not merged into {job:?}");
                let is_earlier = new.row.status == "PENDING" && row.seq < newest.row.seq;
                assert_eq!(
                    new.number,
                    if is_earlier { newest.number } else { old.number },
                    "the payload of {row:?}"
                );
            }
        }
    }

    /// Asserts that no run has an older payload than an earlier run of its key.
    fn record_runs(&mut self, key: (String, String), changes: &[Change<'_>]) {
        let running = changes
            .iter()
            .filter_map(|(old, new)| Some((old, new.filter(|new| new.row.status == "PROCESSING")?)));
        let running: Vec<_> = running.collect();
        if running.len() > 1 {
            self.requests.overtaken.extend(running.iter().map(|(old, _)| old.row.seq));
        }
        let newest = self.requests.newest_runs.entry(key).or_default();
        let earlier = *newest;
        for (old, new) in running.iter().filter(|(old, _)| old.row.status == "PENDING") {
            let is_exempt =
                self.requests.is_reordered || !old.is_new() && self.requests.overtaken.contains(&old.row.seq);
            assert!(
                new.number >= earlier || is_exempt,
                "{:?} runs with request {} after {earlier}",
                old.row,
                new.number
            );
            *newest = new.number.max(*newest);
        }
    }
}

/// A row before a claim, and after it unless it was deleted.
type Change<'r> = (&'r Request, Option<&'r Request>);
