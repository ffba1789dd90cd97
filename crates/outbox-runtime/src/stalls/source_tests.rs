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
    SourceProgress::of(OwnSource::Configured("mysql://db/shop"), processes).unwrap().progress.stall
}

#[test]
fn a_source_stalls_after_thirty_seconds_without_a_turn() {
    let failing = |seconds| SourceReport { error: Some("refused".to_owned()), ..idle(seconds) };
    let standby = SourceReport { lease_holder: Some("other".to_owned()), ..idle(None) };
    let elsewhere = |report| SourceReport { url: "mysql://db/other".to_owned(), ..report };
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
        (vec![(0, elsewhere(standby.clone())), (5, idle(Some(0)))], None),
        (vec![(0, failing(Some(60))), (5, idle(Some(0)))], None),
        (vec![(0, elsewhere(failing(Some(60)))), (5, idle(Some(0)))], Some(SourceStall::Failing)),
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
            .and_then(|source| source.progress.stall)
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

/// Returns the report of a process that has run for a minute. `turn` records the latest turn of the tenant with that number.
async fn pattern_report(tenants: usize, turn: impl Fn(usize, &SourceStatus)) -> RelayView {
    let status = SourceStatus::new(String::new());
    let tenants: Vec<_> = (0..tenants).map(|number| status.add_tenant(&format!("t{number:02}"))).collect();
    tokio::time::advance(Duration::from_mins(1)).await;
    status.record_turn(Duration::ZERO);
    tenants.iter().enumerate().for_each(|(number, tenant)| turn(number, tenant));
    process(0, 0, Some(status.report()))
}

#[tokio::test(start_paused = true)]
async fn a_tenant_stalls_only_if_no_process_reads_it() {
    // Each letter is a tenant that the process reads, fails to read, stands by for, finds without tables, or never finishes.
    let many = |first: &str, second: &str| first.repeat(25) + &second.repeat(25);
    for (turns, expected) in [
        (["rfsa-".to_owned(), "rfsa-".to_owned()], vec![1, 2, 4]),
        (["rsfr".to_owned(), "srrf".to_owned()], vec![]),
        (["fs".to_owned(), "sr".to_owned()], vec![0]),
        ([many("r", "s"), many("s", "r")], vec![]),
        ([many("r", "s") + "f", many("s", "r") + "s"], vec![50]),
        ([many("f", "s"), many("s", "f")], Vec::from_iter(0..20)),
        ([many("s", "s"), many("s", "s")], Vec::from_iter(0..20)),
    ] {
        let mut processes = Vec::new();
        for turns in &turns {
            let turn = |number: usize, tenant: &SourceStatus| match turns.as_bytes()[number] {
                b'r' => tenant.record_turn(Duration::ZERO),
                b'f' => assert!(tenant.record_error("locked", Duration::ZERO)),
                b's' => tenant.record_standby("other"),
                b'a' => tenant.record_absent(),
                _ => {}
            };
            processes.push(pattern_report(turns.len(), turn).await);
        }
        let source = SourceProgress::of(OwnSource::None, &processes).unwrap();
        let stalled: Vec<usize> =
            source.stalled_tenants.iter().map(|(name, _)| name[1..].parse().unwrap()).collect();
        assert_eq!((stalled, source.progress.stall), (expected, None), "{turns:?}");
        assert_eq!(source.tenant_count, Some(turns[0].replace('a', "").len()));
    }
}

#[tokio::test(start_paused = true)]
async fn a_heartbeat_lists_the_worst_tenants_and_the_highest_lag() {
    let turn = |number: usize, tenant: &SourceStatus| match number {
        7 => assert!(tenant.record_error("locked", Duration::ZERO)),
        _ => tenant.record_turn(Duration::from_secs(number as u64)),
    };
    let report = pattern_report(50, turn).await.report.source.unwrap();
    let names: Vec<_> = report.tenants.iter().filter_map(|tenant| tenant.name.as_deref()).collect();
    assert_eq!((&names[..3], names.len(), report.lag_seconds), (&["t07", "t49", "t48"][..], 20, 49));
}
