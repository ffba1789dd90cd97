//! Checks the run log for more concurrent runs than a key or the queue allows.

use std::ops::Range;
use std::time::Duration;

use anyhow::{Result, ensure};
use outbox_schema::KEYLESS_JOB_TYPE;
use outbox_tests::run_log::Run;

use crate::faults::settings::Settings;

/// `runs` must be in the order of their start. `clock_steps` are the periods in which the database's clock stepped
/// forward, which ends leases early.
pub(super) fn check(runs: &[Run], clock_steps: &[Range<Duration>], settings: &Settings) -> Result<()> {
    let mut running: Vec<(&Run, Duration)> = Vec::new();
    for run in runs {
        let steps = clock_steps.iter().filter(|step| run.start <= step.end);
        let end = steps.map(|step| step.start).fold(run.end, Duration::min);
        if end <= run.start {
            continue;
        }
        running.retain(|(_, end)| *end > run.start);
        let key_limit = settings.max_runs_per_key().filter(|_| !run.key.starts_with(KEYLESS_JOB_TYPE));
        let same_key: Vec<_> = running.iter().filter(|(other, _)| other.key == run.key).collect();
        ensure!(
            key_limit.is_none_or(|limit| same_key.len() < limit as usize),
            "too many runs of one key overlapped within their leases: {same_key:?}, {run:?}"
        );
        running.push((run, end));
        let limit = settings.max_in_flight.unwrap_or(u32::MAX);
        ensure!(
            running.len() <= limit as usize,
            "more than {limit} jobs ran within their leases: {running:?}"
        );
    }
    Ok(())
}

#[test]
fn only_overlaps_within_a_lease_are_detected() {
    let secs = Duration::from_secs;
    let run = |key: &str, start, end| Run {
        token: String::new(),
        key: key.into(),
        start: secs(start),
        end: secs(end),
    };
    let settings = Settings { max_in_flight: Some(2), ..Settings::plain(secs(10)) };
    assert!(check(&[run("a", 0, 2), run("b", 1, 3), run("a", 2, 4)], &[], &settings).is_ok());
    assert!(check(&[run("a", 0, 3), run("b", 1, 3), run("c", 2, 4)], &[], &settings).is_err());
    let overlap = [run("a", 0, 5), run("a", 3, 4)];
    assert!(check(&overlap, &[], &settings).is_err());
    assert!(check(&overlap, &[secs(1)..secs(2), secs(8)..secs(9)], &settings).is_ok());
    assert!(check(&overlap, &[], &Settings { is_ordered: false, ..settings }).is_ok());
}
