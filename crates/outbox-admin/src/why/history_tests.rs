//! Applies the whole diagnosis to generated histories of a job queue, in which one part stops or nothing is wrong.
//!
//! The gauges of one history per scenario are in `tests/prometheus/histories_test.yaml`, with which promtool checks that the
//! alerts reach the same verdicts. To update that file, run `UPDATE_EXPECT=1 scripts/test history_tests`.

mod simulation;

use std::fmt::Write;

use expect_test::expect_file;

use self::simulation::{Behaviour, Part, Scenario, Simulation, TICKS_PER_MINUTE};
use super::reason::Reason;
use super::rules::reasons;
use super::verdict::{QueueState, Verdict};
use crate::status::view::View;

const SEEDS: u64 = 6;

/// A healthy history lasts this long, and promtool gets this much of the end of every history.
const MINUTES: u64 = 20;

/// Returns the scenarios in which work stops, each with the minutes after which it must be reported.
fn stopped() -> Vec<(Scenario, u64)> {
    use Behaviour::*;
    let mut scenarios = Vec::new();
    for part in [Part::Key, Part::Type, Part::Tenant, Part::OneJob] {
        for behaviour in [Hangs, Fails(u32::MAX), Polls(u64::MAX), IsReturned, IsNeverClaimed, IsSlow] {
            let minutes = match (part, behaviour) {
                (Part::Type | Part::OneJob, IsSlow) => continue,
                (Part::OneJob, Hangs | Fails(_)) => 6 * 60 + 2,
                (Part::Type | Part::Tenant | Part::OneJob, Polls(_)) => 62,
                // These take a few minutes to occupy every worker, or to fall behind.
                (Part::Type, Hangs) | (_, IsSlow) => 15,
                _ => 8,
            };
            scenarios.push((Scenario { part, behaviour, ..Scenario::default() }, minutes));
        }
    }
    scenarios
}

fn healthy() -> Vec<(&'static str, Scenario)> {
    let one_job = |behaviour| Scenario { part: Part::OneJob, behaviour, ..Scenario::default() };
    vec![
        ("burst", Scenario { has_burst: true, ..Scenario::default() }),
        (
            "burst-of-one-key",
            Scenario { part: Part::Key, behaviour: Behaviour::IsInBurst, ..Scenario::default() },
        ),
        (
            "burst-of-one-tenant",
            Scenario { part: Part::Tenant, behaviour: Behaviour::IsInBurst, ..Scenario::default() },
        ),
        ("worker-every-ten-minutes", Scenario { has_cron_worker: true, ..Scenario::default() }),
        ("flaky-job", one_job(Behaviour::Fails(5))),
        ("flaky-job-in-quiet-queue", Scenario { is_quiet: true, ..one_job(Behaviour::Fails(5)) }),
        ("flaky-job-in-burst", Scenario { has_burst: true, ..one_job(Behaviour::Fails(5)) }),
        ("polling-job", Scenario { is_quiet: true, ..one_job(Behaviour::Polls(30)) }),
    ]
}

/// The gauges that an alert could use, at one moment.
struct Gauges {
    stalled: u64,
    oldest: u64,
    workers: u64,
}

/// Returns the gauges, after checking that the commands and the console agree with them.
fn diagnose(view: &View) -> Gauges {
    let (queue, found) = (&view.queues[0], reasons(view));
    let stalled = view.survey.stalled_for(&queue.queue).unwrap_or_default().as_secs();
    let answers = [
        found.iter().any(Reason::is_problem),
        matches!(Verdict::of(view, &found, None), Verdict::Problems { .. }),
        crate::check::queues(view, &found).iter().any(|finding| !finding.ok),
    ];
    assert_eq!(answers, [stalled > 0; 3], "{found:?}");
    assert!(stalled == 0 || QueueState::of(view, &found, queue) <= QueueState::Stalled, "{found:?}");
    let workers = view.jobs[&queue.queue].workers.len() as u64;
    Gauges { stalled, oldest: queue.oldest_pending_age.unwrap_or_default().as_secs(), workers }
}

fn run(scenario: Scenario, seed: u64, minutes: u64) -> Vec<Gauges> {
    let mut simulation = Simulation::new(scenario, seed);
    (0..minutes * TICKS_PER_MINUTE).map(|_| diagnose(&simulation.tick())).collect()
}

fn write_series(file: &mut String, queue: &str, history: &[Gauges]) {
    let by_minute: Vec<_> =
        history.iter().rev().step_by(TICKS_PER_MINUTE as usize).take(MINUTES as usize).rev().collect();
    let mut write = |name: &str, value: fn(&Gauges) -> u64| {
        let values: Vec<_> = by_minute.iter().map(|gauges| value(gauges).to_string()).collect();
        writeln!(
            file,
            "      - {{ series: 'outbox_{name}{{queue=\"{queue}\"}}', values: '{}' }}",
            values.join(" ")
        )
        .unwrap();
    };
    write("stalled_seconds", |gauges| gauges.stalled);
    write("oldest_pending_age_seconds", |gauges| gauges.oldest);
    write("workers", |gauges| gauges.workers);
}

#[test]
fn every_stopped_part_of_a_queue_pages_once_and_healthy_queues_never_do() {
    let (mut series, mut pages) = (String::new(), String::new());
    for (scenario, deadline) in stopped() {
        for seed in 0..SEEDS {
            // Work that has had no turn is part of the backlog, so a burst postpones its report until it has drained.
            let has_burst = seed % 2 == 1;
            let deadline = deadline + if has_burst { 45 } else { 0 };
            let history = run(Scenario { has_burst, ..scenario }, seed, deadline + 5);
            let mut rest = history.iter().skip((deadline * TICKS_PER_MINUTE) as usize);
            assert!(rest.all(|gauges| gauges.stalled > 0), "{scenario:?} is not reported with seed {seed}");
            if seed == 0 {
                let behaviour = format!("{:?}", scenario.behaviour);
                let queue = format!("{:?}{}", scenario.part, behaviour.split('(').next().unwrap());
                write_series(&mut series, &queue, &history);
                writeln!(
                    pages,
                    "          - {{ labels: '{{alertname=\"OutboxStalled\",queue=\"{queue}\"}}', value: 1 }}"
                )
                .unwrap();
            }
        }
    }
    for (name, scenario) in healthy() {
        for seed in 0..SEEDS {
            let history = run(scenario, seed, 3 * MINUTES);
            assert!(history.iter().all(|gauges| gauges.stalled == 0), "{name} is reported with seed {seed}");
            let has_old_work = history.iter().any(|gauges| gauges.oldest > 300);
            assert!(has_old_work || scenario.part == Part::OneJob, "{name} has no old work with seed {seed}");
            if seed == 0 {
                write_series(&mut series, name, &history[..(MINUTES * TICKS_PER_MINUTE) as usize]);
            }
        }
    }
    expect_file!["../../../../tests/prometheus/histories_test.yaml"].assert_eq(&format!(
        "# Generated by history_tests.rs in outbox-admin. Each queue that the diagnosis reports pages once, and no other queue does.
rule_files: [../../deploy/prometheus/rules.yaml]
tests:
  - interval: 1m
    input_series:
      - {{ series: 'outbox_build_info', values: '1x{MINUTES}' }}
{series}    promql_expr_test:
      - expr: count by (alertname, queue) (max_over_time(ALERTS{{severity=\"page\",alertstate=\"firing\"}}[1h]))
        eval_time: {MINUTES}m
        exp_samples:
{pages}"
    ));
}
