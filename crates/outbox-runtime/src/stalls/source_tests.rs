use outbox_store::RelayHeartbeat;
use time::OffsetDateTime;

use super::*;
use crate::status::{RelayReport, SourceStatus};

/// Returns a process that started at the second `started`, and wrote its latest heartbeat `silent` seconds ago.
fn process(started: i64, silent: u64, source: Option<SourceReport>) -> RelayView {
    let started = OffsetDateTime::from_unix_timestamp(started).unwrap();
    let mut heartbeat = RelayHeartbeat::new(String::new(), String::new(), started);
    heartbeat.silent_for = Duration::from_secs(silent);
    RelayView { heartbeat, report: RelayReport { source, ..RelayReport::default() } }
}

fn idle(seconds: Option<u64>) -> SourceReport {
    SourceReport { running_seconds: 600, idle_seconds: seconds, ..SourceReport::default() }
}

fn stall(processes: &[RelayView]) -> Option<SourceStall> {
    SourceProgress::of(OwnSource::Configured("mysql://db/shop"), processes).unwrap().stall
}

#[test]
fn a_source_stalls_after_thirty_seconds_without_a_turn() {
    let failing = |seconds| SourceReport { error: Some("refused".to_owned()), ..idle(seconds) };
    let standby = SourceReport { lease_holder: Some("other".to_owned()), ..idle(None) };
    let new = |report| SourceReport { running_seconds: 5, ..report };
    for (reports, expected) in [
        (vec![], Some(SourceStall::NoReader)),
        (vec![(9, idle(Some(0)))], None),
        (vec![(30, idle(Some(0)))], Some(SourceStall::NoReader)),
        (vec![(9, failing(Some(20)))], None),
        (vec![(9, failing(Some(21)))], Some(SourceStall::Failing)),
        (vec![(0, new(failing(None)))], Some(SourceStall::Failing)),
        (vec![(0, new(standby.clone()))], None),
        (vec![(0, standby.clone())], Some(SourceStall::LeaseHeldBy("other".to_owned()))),
        (vec![(0, standby.clone()), (5, idle(Some(0)))], None),
        (vec![(0, standby), (5, failing(Some(60)))], Some(SourceStall::Failing)),
    ] {
        let processes: Vec<_> =
            reports.iter().map(|(silent, report)| process(0, *silent, Some(report.clone()))).collect();
        assert_eq!(stall(&processes), expected, "{reports:?}");
    }
}

#[test]
fn a_dead_reader_is_reported_until_a_process_of_its_kind_replaces_it() {
    let stall = |other: RelayView| {
        SourceProgress::of(OwnSource::None, &[process(10, 60, Some(idle(Some(0)))), other])
            .and_then(|source| source.stall)
    };
    let mut worker = process(20, 0, None);
    worker.report.is_worker = true;
    assert_eq!(stall(worker), Some(SourceStall::NoReader));
    assert_eq!(stall(process(0, 0, None)), Some(SourceStall::NoReader));
    assert_eq!(stall(process(20, 0, None)), None);
    assert_eq!(SourceProgress::of(OwnSource::None, &[process(0, 0, None)]), None);
}

#[tokio::test(start_paused = true)]
async fn a_long_lag_is_a_stall_only_while_it_does_not_fall() {
    let status = SourceStatus::new(String::new());
    let mut stalled_minutes = Vec::new();
    // A long transaction's rows appear at once. The lag then grows until the tenth minute, and shrinks afterwards.
    for minute in 0..20_u64 {
        status.record_turn(Duration::from_mins(if minute < 2 { 0 } else { 70 - minute.abs_diff(10) }));
        if stall(&[process(0, 0, Some(status.report()))]) == Some(SourceStall::Behind) {
            stalled_minutes.push(minute);
        }
        tokio::time::advance(Duration::from_mins(1)).await;
    }
    assert_eq!(stalled_minutes, Vec::from_iter(7..=12));
}
