//! `outbox check`: checks the configuration, database, queues and sinks.

use std::time::Duration;

use outbox_sinks::Sink;
use outbox_store::{QueueStats, SchemaState, Store};
use serde::Serialize;
use tokio::time::Instant;

use super::failure::{Failure, one_line};
use super::out::{self, Format};
use super::{database, why};
use crate::command::{CommandLine, context};
use crate::config::ResolvedConfig;
use crate::operate::format::{counted, number};
use crate::operate::reasons::{Reason, Severity};

/// Time limit for checking one sink or destination.
const SINK_TIMEOUT: Duration = Duration::from_secs(10);

/// The result of one check.
#[derive(Debug, Serialize)]
struct Finding {
    /// The component that was checked.
    what: String,
    /// Whether the check passed.
    ok: bool,
    /// The result, including the fix if the check failed.
    detail: String,
    /// How serious the problem is, or `None` if the check passed.
    #[serde(skip_serializing_if = "Option::is_none")]
    severity: Option<Severity>,
    /// A command that fixes the problem or shows more detail.
    #[serde(skip_serializing_if = "Option::is_none")]
    command: Option<String>,
}

impl Finding {
    fn passed(what: impl Into<String>, detail: impl Into<String>) -> Self {
        Self { what: what.into(), ok: true, detail: detail.into(), severity: None, command: None }
    }

    fn failed(what: impl Into<String>, detail: impl Into<String>) -> Self {
        let detail = context::add_to_message(&detail.into());
        Self { ok: false, severity: Some(Severity::Stopped), ..Self::passed(what, detail) }
    }

    fn of(reason: &Reason) -> Self {
        let what =
            reason.queue.as_ref().map_or_else(|| "database".to_owned(), |queue| format!("queue {queue}"));
        let command =
            reason.command.clone().filter(|command| *command != CommandLine::new("check").to_string());
        let suggestion =
            command.as_ref().map(|command| format!(" Suggested command: `{command}`")).unwrap_or_default();
        let detail = reason.paragraph() + &suggestion;
        Self { severity: Some(reason.severity), command, ..Self::failed(what, detail) }
    }
}

/// Runs `outbox check`.
pub(super) async fn check(settings: &ResolvedConfig, format: Format) -> Result<(), Failure> {
    let mut findings = vec![configuration(settings)];
    findings.extend(database(settings).await);
    findings.extend(sinks(settings).await);
    print(&findings, format)?;
    if findings.iter().all(|finding| finding.ok) { Ok(()) } else { Err(Failure::Reported) }
}

fn print(findings: &[Finding], format: Format) -> Result<(), Failure> {
    match format {
        Format::Json => out::json(&findings),
        Format::Table => {
            let row = |finding: &Finding| {
                let state = if finding.ok { "ok" } else { "FAIL" };
                [state.to_owned(), finding.what.clone(), finding.detail.clone()]
            };
            out::table(["RESULT", "CHECK", "DETAILS"], &findings.iter().map(row).collect::<Vec<_>>())
        }
    }
}

fn configuration(settings: &ResolvedConfig) -> Finding {
    if settings.queues.is_empty() {
        return Finding::failed("configuration", database::NO_QUEUE);
    }
    let names: Vec<&str> = settings.queues.iter().map(|queue| queue.policy.name.as_str()).collect();
    Finding::passed("configuration", format!("queues: {}", names.join(", ")))
}

async fn database(settings: &ResolvedConfig) -> Vec<Finding> {
    let what = format!("database {}", settings.store.url);
    let store = match database::connect(settings, false).await {
        Ok(store) => store,
        Err(error) => return vec![Finding::failed(what, one_line(&error.into()))],
    };
    let mut findings = vec![Finding::passed(what, "connected")];
    let schema = schema(&*store).await;
    let is_current = schema.ok;
    findings.push(schema);
    let (queues, is_locked) = match is_current {
        true => queues(&*store, settings).await,
        false => (Vec::new(), false),
    };
    // Skip the schema inspection if a table is locked, because the inspection would wait for the lock.
    if !is_locked {
        match store.flaws().await {
            Ok(problems) => {
                findings.extend(problems.into_iter().map(|problem| Finding::failed("schema", problem)));
            }
            // Ignore this error, because the schema version check above has already reported a failure.
            Err(_) if !is_current => {}
            Err(error) => findings.push(Finding::failed("schema", error.to_string())),
        }
    }
    findings.extend(queues);
    store.close().await;
    findings
}

async fn schema(store: &dyn Store) -> Finding {
    match store.schema_state().await {
        Ok(state) => match database::require_current(&state) {
            Ok(()) => match state {
                SchemaState::Current { applied } => Finding::passed("schema", format!("version {applied}")),
                _ => Finding::passed("schema", "current"),
            },
            Err(error) => Finding::failed("schema", error.to_string()),
        },
        Err(error) => Finding::failed("schema", error.to_string()),
    }
}

/// Returns one finding per healthy queue and one per problem. The boolean is true if the outbox tables are
/// locked.
async fn queues(store: &dyn Store, settings: &ResolvedConfig) -> (Vec<Finding>, bool) {
    let (view, reasons) = match why::diagnose(store, settings).await {
        Ok(found) => found,
        Err(error) => return (vec![Finding::failed("queues", error.to_string())], false),
    };
    let is_healthy =
        |stats: &&QueueStats| reasons.iter().all(|reason| reason.queue.as_ref() != Some(&stats.queue));
    let passed = view.queues.iter().filter(is_healthy).map(|stats| {
        let QueueStats { queue, pending, processing, blocked_keys, .. } = stats;
        let detail = format!(
            "{} waiting, {} in flight, {}",
            number(*pending),
            number(*processing),
            counted(*blocked_keys, "blocked key")
        );
        Finding::passed(format!("queue {queue}"), detail)
    });
    (passed.chain(reasons.iter().map(Finding::of)).collect(), view.is_locked)
}

async fn sinks(settings: &ResolvedConfig) -> Vec<Finding> {
    let mut findings = Vec::new();
    for (name, sink) in &settings.sinks {
        let what = format!("sink {name}");
        let sink = match sink.spec.build(name) {
            Ok(sink) => sink,
            Err(error) => {
                findings.push(Finding::failed(what, error));
                continue;
            }
        };
        match sink.check(Instant::now() + SINK_TIMEOUT).await {
            Ok(detail) => {
                findings.push(Finding::passed(what, detail));
                findings.extend(destinations(name, &*sink, settings).await);
            }
            Err(error) => findings.push(Finding::failed(what, error)),
        }
        sink.close().await;
    }
    findings
}

/// Checks the destination of each queue that uses this sink. Templated destinations are skipped, because
/// their value depends on the event.
async fn destinations(name: &str, sink: &dyn Sink, settings: &ResolvedConfig) -> Vec<Finding> {
    let mut findings = Vec::new();
    for queue in settings.queues.iter().filter(|queue| queue.sink == name) {
        let fixed = queue.destination.as_deref().filter(|destination| !destination.contains('{'));
        let Some(destination) = fixed else { continue };
        let what = format!("destination of queue {}", queue.policy.name);
        match sink.look_up(destination, Instant::now() + SINK_TIMEOUT).await {
            Ok(Some(detail)) => findings.push(Finding::passed(what, detail)),
            Ok(None) => {}
            Err(error) => findings.push(Finding::failed(what, error)),
        }
    }
    findings
}
