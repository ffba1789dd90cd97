//! Diagnoses sink outages from the relays' heartbeats.

use std::time::Duration;

use outbox_runtime::status::SinkReport;
use outbox_sinks::ErrorKind;
use outbox_sinks::internal::error_kind_name;
use outbox_store::stored_error::StoredError;
use outbox_store::{ChangeKind, QueueStats};

use super::causes::names;
use super::code::ReasonCode;
use super::reason::{Reason, Severity};
use crate::command_line::CommandLine;
use crate::format::{capitalized, duration, events_waiting, sentence, timestamp};
use crate::status::view::View;
use outbox_runtime::status::RelayView;

/// The advice for a sink that needs only the database.
const DATABASE_ADVICE: &str = "Fix the error in the database, and delivery resumes automatically.";

fn is_authentication_failure(kind: Option<&str>) -> bool {
    // An access error causes a sink outage only if all events get it, which points to the credentials.
    [ErrorKind::Authentication, ErrorKind::Access]
        .into_iter()
        .any(|known| kind == Some(error_kind_name(Some(known))))
}

/// Reports a sink that is unavailable to some or all of the queue's relays. That is only a note while no event waits.
pub(super) fn sink_down(view: &View, queue: &QueueStats) -> Option<Reason> {
    let (name, reason) = (queue.queue.as_str(), outage(view, queue)?);
    // Other errors outlast their cause until the relay gets an event, and other relays may take them all.
    let is_current = view.serving(name).filter_map(|relay| relay.sink_of(name)).any(|(_, sink)| {
        sink.error_kind.as_deref() == Some(SinkReport::NETWORK_FAULT)
            || sink.error.as_deref().map(StoredError::parse) == Some(StoredError::ProxyIsDown)
    });
    let is_problem =
        queue.pending + queue.processing > 0 || is_current && reason.code == ReasonCode::SinkPartlyDown;
    Some(with_pause(
        view,
        name,
        Reason { severity: if is_problem { reason.severity } else { Severity::Notice }, ..reason },
    ))
}

/// Adds the time of the next request, and advises a retry, if the queue's receiver has requested a pause.
pub(super) fn with_pause(view: &View, queue: &str, mut reason: Reason) -> Reason {
    let remaining = |relay: &RelayView| {
        let seconds = u32::try_from(relay.sink_of(queue)?.1.pause_seconds?).ok()?;
        Duration::from_secs(seconds.into()).checked_sub(relay.heartbeat.silent_for)
    };
    let Some(remaining) = view.serving(queue).filter_map(remaining).min() else { return reason };
    // The command below is for this queue only.
    reason.shared_cause = None;
    reason.text += &format!(
        " A receiver has requested a pause (Retry-After), which delays the next request until at least {} (in {}). If it can accept events earlier, retry the queue to end the pause.",
        timestamp(view.now + remaining),
        duration(remaining)
    );
    reason.command(&CommandLine::new("retry").option("queue", queue))
}

fn outage(view: &View, queue: &QueueStats) -> Option<Reason> {
    let name = queue.queue.as_str();
    let relays: Vec<&RelayView> = view.serving(name).collect();
    let down: Vec<_> = relays
        .iter()
        .filter_map(|relay| {
            let (sink, report) = relay.sink_of(name)?;
            Some((sink, report.error.as_deref()?, report, relay.heartbeat.relay.as_str()))
        })
        .collect();
    let (sink, error, report, relay) = down.first()?;
    let outage = duration(view.elapsed_since(report.since));
    if let Some(suspect) = queue_of_only_failure(view, sink, report) {
        let title = format!("Queue {name:?}: sink {sink:?} failed to accept one event");
        let text = format!(
            "Failing for {outage}: {} No other event has failed, so the cause may be the sink or this event. The relay keeps retrying it without using up retries, and probes the sink with the next event that arrives.",
            sentence(error)
        );
        let command = CommandLine::new("list").option("queue", name).option("status", "waiting");
        let reason = Reason::new(ReasonCode::SinkDown, Severity::NeedsAttention, title, text);
        return (suspect == name).then(|| reason.of(queue).command(&command));
    }
    let keeps_sending = report.error_kind.as_deref() == Some(SinkReport::NETWORK_FAULT);
    if down.len() < relays.len() || keeps_sending {
        let title = format!(
            "Queue {name:?}: sink {sink:?} is unavailable to {} of {} relays{}",
            down.len(),
            relays.len(),
            names(down.iter().map(|(.., relay)| *relay), down.len() as u64)
        );
        let advice = match keeps_sending {
            true => format!(
                "Its failures use up retries and make endpoints look as if they were failing. Stop that relay, or repair its network, DNS, proxy or CA certificates. Then run `{}`.",
                CommandLine::for_change(ChangeKind::RetryNow).option("queue", name)
            ),
            false => "The other relays report no error.".to_owned(),
        };
        let text = format!("Relay {relay} has been failing for {outage}: {} {advice}", sentence(error));
        let reason = Reason::new(ReasonCode::SinkPartlyDown, Severity::NeedsAttention, title, text);
        return Some(Reason { waiting: 0, ..reason.of(queue).command(&CommandLine::new("relays")) });
    }
    let (problem, hint) = match is_authentication_failure(report.error_kind.as_deref()) {
        true => (
            format!("authentication to sink {sink:?} failed"),
            "Update the credentials. The relay reloads secret files and tokens automatically. If the credentials are in the configuration or the environment, restart the relay.",
        ),
        false if report.kind == SinkReport::FAN_OUT => ("fan-out has stopped".to_owned(), DATABASE_ADVICE),
        false
            if report.kind == SinkReport::ENDPOINTS
                && StoredError::parse(error) != StoredError::ProxyIsDown =>
        {
            (format!("sink {sink:?} cannot use outbox_endpoints"), DATABASE_ADVICE)
        }
        false => (
            format!("sink {sink:?} is unavailable"),
            match down.iter().find_map(|(_, _, report, _)| report.pause_seconds) {
                Some(_) => "Delivery resumes once a request succeeds.",
                None => "Delivery resumes automatically when the sink recovers.",
            },
        ),
    };
    let (failure, advice) = (
        format!("Failing for {outage}: {}", sentence(error)),
        format!("The outage does not use up retries. {hint}"),
    );
    let text = format!("{failure} {}. {advice}", events_waiting(queue.pending + queue.processing));
    let reason =
        Reason::new(ReasonCode::SinkDown, Severity::Stopped, format!("Queue {name:?}: {problem}"), text);
    let shared_cause = Some((capitalized(&problem), format!("{failure} {advice}")));
    Some(Reason { shared_cause, ..reason.of(queue).command(&CommandLine::new("check")) })
}

/// Returns the queue of the event whose server error or timeout is the only evidence of a sink's outage.
fn queue_of_only_failure<'v>(view: &'v View, sink: &str, report: &SinkReport) -> Option<&'v str> {
    let uses_sink = |queue: &str| {
        view.serving(queue).any(|relay| relay.sink_of(queue).is_some_and(|(name, _)| name == sink))
    };
    let mut failed = view.postponed.iter().filter(|group| {
        matches!(StoredError::parse(&group.error), StoredError::SinkIsDown { .. }) && uses_sink(&group.queue)
    });
    let only = failed.next().filter(|group| group.events == 1 && failed.next().is_none())?;
    (report.error_kind.as_deref() == Some(error_kind_name(None))).then_some(&only.queue)
}

/// Returns the error of the queue's sink, unless it concerns only one event of another queue.
pub fn sink_error<'v>(view: &'v View, queue: &str) -> Option<&'v str> {
    let sinks = view.relays.iter().filter(|relay| relay.is_alive()).filter_map(|relay| relay.sink_of(queue));
    sinks
        .filter(|(sink, report)| {
            queue_of_only_failure(view, sink, report).is_none_or(|suspect| suspect == queue)
        })
        .find_map(|(_, report)| report.error.as_deref())
}
