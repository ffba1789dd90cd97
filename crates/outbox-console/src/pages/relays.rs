//! The Relays page: relay heartbeats and sink status.

use std::time::Duration;

use minijinja::Value;
use outbox_admin::command_line::CommandLine;
use outbox_admin::format::{counted_are, duration, latency};
use outbox_admin::status::view::View;
use outbox_admin::why::rules::reasons;
use outbox_runtime::status::{RelayState, RelayView};
use serde::Serialize;
use time::OffsetDateTime;

use crate::request::ConsoleRequest;
use crate::views::diagnosis::Diagnosis;
use crate::views::render::{Banner, PageResult, context};
use outbox_admin::vocabulary::Vocabulary;

pub(crate) async fn page(console: ConsoleRequest) -> PageResult {
    let view = console.view().await.map_err(|error| console.error_page(error.into()))?;
    let mut reasons = reasons(&view);
    reasons.retain(|reason| reason.code.is_about_relays());
    let diagnosis = Diagnosis::of(&view, &reasons, None);
    let values = context! { processes => tables(&view, None), ..diagnosis.values(&view) };
    Ok(console.page(
        "relays.html",
        "relays",
        &CommandLine::new("relays"),
        &banner(&view, &diagnosis),
        &view,
        values,
    ))
}

/// Returns the values for `processes.html`: the relays and the sink of one queue, or all processes and sinks.
pub(crate) fn tables(view: &View, only: Option<&str>) -> Value {
    let listed = || view.relays.iter().filter(|relay| only.is_none_or(|queue| relay.serves(queue)));
    let relays = listed().filter(|relay| !relay.is_finished_worker());
    let sinks = listed().filter(|relay| relay.is_alive()).flat_map(|relay| sinks(relay, only));
    context! {
        relays => relays.map(|relay| RelayRow::of(view, relay, only)).collect::<Vec<_>>(),
        sinks => sinks.collect::<Vec<_>>(),
        has_jobs => only.is_none() && !view.jobs.is_empty(),
        has_events => Vocabulary::of(view, only) == Vocabulary::Event,
    }
}

fn banner(view: &View, diagnosis: &Diagnosis) -> Banner {
    let relays = || view.relays.iter().filter(|relay| !relay.report.is_worker);
    let alive = relays().filter(|relay| relay.is_alive()).count() as u64;
    let running = format!("{} running.", counted_are(alive, "relay"));
    let mut banner = match alive {
        _ if diagnosis.is_headline() => diagnosis.banner(Vocabulary::Event, running),
        0 if !view.jobs.is_empty() && !view.uses_sinks() && relays().next().is_none() => {
            let text =
                "Workers that use the database directly need no relay. See the Jobs page for their status.";
            Banner::new("look", "No relay is in use.", text)
        }
        0 => {
            let text =
                format!("Start one on any host that can reach the database: {}", CommandLine::new("run"));
            Banner::new("warn", "No relay is running.", text)
        }
        _ => Banner::new("ok", running, "Relays send a heartbeat every 10 s."),
    };
    let silent = relays().filter(|relay| !relay.is_alive() && !relay.heartbeat.has_stopped);
    banner.lines.extend(silent.min_by_key(|relay| relay.heartbeat.silent_for).map(|gone| {
        format!(
            "Relay {} sent its last heartbeat {} ago and did not shut down normally. Another relay recovers its in-flight events once their lease expires.",
            gone.heartbeat.relay,
            duration(gone.heartbeat.silent_for)
        )
    }));
    banner
}

#[derive(Serialize)]
struct RelayRow {
    icon: &'static str,
    cls: &'static str,
    name: String,
    is_worker: bool,
    host: String,
    version: String,
    state: &'static str,
    seen: i64,
    started: i64,
    queues: String,
    delivered: u64,
    completed: u64,
}

impl RelayRow {
    fn of(view: &View, relay: &RelayView, only: Option<&str>) -> Self {
        let (icon, cls) = match relay.state() {
            RelayState::Running => ("ok", "ok"),
            RelayState::Stopped => ("wait", "mid"),
            _ => ("warn", "warn"),
        };
        let finished = |jobs| {
            let queues = relay.report.queues.iter().filter(|(name, _)| only.is_none_or(|only| only == *name));
            queues.filter(|(_, queue)| queue.jobs.is_some() == jobs).map(|(_, queue)| queue.delivered).sum()
        };
        Self {
            icon,
            cls,
            name: relay.heartbeat.relay.clone(),
            is_worker: relay.report.is_worker,
            host: relay.heartbeat.host.clone(),
            version: relay.heartbeat.version.clone().unwrap_or_else(|| "unknown version".to_owned()),
            state: relay.state_label(),
            seen: (view.now - relay.heartbeat.silent_for).unix_timestamp(),
            started: relay.heartbeat.started_at.unix_timestamp(),
            queues: relay.report.queues.keys().cloned().collect::<Vec<_>>().join(", "),
            delivered: finished(false),
            completed: finished(true),
        }
    }
}

#[derive(Serialize)]
struct SinkRow {
    icon: &'static str,
    cls: &'static str,
    name: String,
    kind: String,
    relay: String,
    state: &'static str,
    since: Option<i64>,
    error: String,
    outage: Option<(i64, i64)>,
    p50: String,
    p99: String,
}

fn sinks(relay: &RelayView, only: Option<&str>) -> impl Iterator<Item = SinkRow> {
    let within = |seconds: Option<f64>| {
        seconds
            .and_then(|seconds| Duration::try_from_secs_f64(seconds).ok())
            .map_or_else(|| "–".to_owned(), latency)
    };
    let is_listed =
        move |name: &str| only.is_none_or(|queue| relay.sink_of(queue).is_some_and(|(own, _)| own == name));
    relay.report.sinks.iter().filter(move |(name, _)| is_listed(name)).map(move |(name, sink)| SinkRow {
        icon: if sink.error.is_some() { "bad" } else { "ok" },
        cls: if sink.error.is_some() { "bad" } else { "ok" },
        name: name.clone(),
        kind: sink.kind.clone(),
        relay: relay.heartbeat.relay.clone(),
        state: if sink.error.is_some() { "Unavailable" } else { "Available" },
        since: sink.since.map(OffsetDateTime::unix_timestamp),
        error: sink.error.clone().unwrap_or_else(|| "–".to_owned()),
        outage: sink.last_outage,
        p50: within(sink.within.map(|(p50, _)| p50)),
        p99: within(sink.within.map(|(_, p99)| p99)),
    })
}
