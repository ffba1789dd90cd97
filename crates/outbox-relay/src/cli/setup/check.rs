//! `outbox check`: checks the configuration, database, queues and sinks.

use std::time::Duration;

use outbox_admin::access::{result_or_lock, unless_blocked};
use outbox_admin::check::{self, Finding};
use outbox_admin::format::sentence;
use outbox_admin::status::view::{View, with_timeout};
use outbox_runtime::process::schema::require_current;
use outbox_sinks::internal::{InternalSink, split_warnings};
use outbox_store::{AdminStore, Ordering, SchemaState, Store, StoreError};
use outbox_tracing::{Tracer, unused_endpoint_notice};
use tokio::time::Instant;

use super::relay_options::RelayOptions;
use super::source_check;
use crate::cli::inspect::why;
use crate::cli::shared::database;
use crate::cli::shared::failure::{EXIT_CONFIG, EXIT_RUNTIME, Failure, one_line};
use crate::cli::shared::out::{self, Format};
use crate::cli::shared::sinks::PreparedSink;
use crate::config::ResolvedConfig;
use crate::config::console::ConsoleConfig;
use crate::pipeline::review_queue;
use crate::route::Mistake;
use crate::settings::ResolvedQueue;

/// Time limit for checking one sink or destination.
const SINK_TIMEOUT: Duration = Duration::from_secs(10);

/// Runs `outbox check`.
pub(crate) async fn check(
    settings: &ResolvedConfig,
    console: &ConsoleConfig,
    format: Format,
) -> Result<(), Failure> {
    let (of_database, view) = database(settings).await;
    let mut findings = vec![configuration(settings, view.as_ref())];
    findings.extend(of_database);
    findings.extend(source_check::findings(settings).await);
    let options = RelayOptions::load(settings, console);
    let is_valid = options.require_valid().is_ok();
    findings.extend(options.worker_api.map(|api| match api {
        Ok(detail) => Finding::passed("worker API", detail),
        Err(error) => Finding::failed("worker API", error.problems.join("; ")),
    }));
    findings.extend(options.console.err().map(|error| Finding::failed("console", error)));
    findings.extend(sinks(settings, options.sinks).await);
    findings.extend(tracing(settings).await);
    print(&findings, format)?;
    if findings.iter().all(|finding| finding.ok) {
        return Ok(());
    }
    Err(Failure::Reported { exit_code: if is_valid { EXIT_RUNTIME } else { EXIT_CONFIG } })
}

fn print(findings: &[Finding], format: Format) -> Result<(), Failure> {
    match format {
        Format::Json => out::json(&findings),
        Format::Table => {
            let row = |finding: &Finding| {
                let state = match (finding.ok, finding.severity) {
                    (true, None) => "ok",
                    (true, Some(_)) => "note",
                    (false, _) => "FAIL",
                };
                [state.to_owned(), finding.what.clone(), finding.detail.clone()]
            };
            let rows: Vec<[String; 3]> = findings.iter().map(row).collect();
            out::table(["RESULT", "CHECK", "DETAILS"], &rows)
        }
    }
}

fn configuration(settings: &ResolvedConfig, view: Option<&View>) -> Finding {
    let names = settings.queue_names();
    let schedules = settings.schedules.iter().map(|schedule| schedule.name.as_str()).collect();
    let lists =
        [("queues", names), ("schedules", schedules)].into_iter().filter(|(_, names)| !names.is_empty());
    let lists: Vec<String> = lists.map(|(kind, names)| format!("{kind}: {}", names.join(", "))).collect();
    if !lists.is_empty() {
        Finding::passed("configuration", lists.join("; "))
    } else if view.is_some_and(|view| !view.jobs.is_empty()) {
        Finding::passed("configuration", "no queue is configured; job queues need no configuration")
    } else {
        Finding::failed("configuration", database::NO_QUEUE)
    }
}

/// Checks the collector. Its problems are only notes, because delivery does not depend on it.
async fn tracing(settings: &ResolvedConfig) -> Vec<Finding> {
    let problems = match &settings.tracing {
        Some(options) => match Tracer::check(options).await {
            Ok(detail) => return vec![Finding::passed("tracing", detail)],
            Err(problems) => problems,
        },
        None => unused_endpoint_notice().into_iter().collect(),
    };
    problems.into_iter().map(|problem| Finding::note("tracing", problem)).collect()
}

/// Returns the findings, and the status snapshot if it could be loaded.
async fn database(settings: &ResolvedConfig) -> (Vec<Finding>, Option<View>) {
    let what = format!("database {}", settings.store.url);
    let store = match database::connect(settings, false).await {
        Ok(store) => store,
        Err(error) => return (vec![Finding::failed(what, one_line(&error.into()))], None),
    };
    let mut findings = vec![Finding::passed(what, "connected")];
    let schema = schema(&*store).await;
    // If a lock hides the schema version, continue so that the diagnosis reports the lock.
    let is_current = schema.as_ref().is_none_or(|schema| schema.ok);
    findings.extend(schema);
    if is_read_only(&*store).await {
        let detail = "This role is read-only. It can inspect the outbox, but cannot run a relay or change events. See \"Privileges\" in docs/databases/postgres.md.";
        findings.push(Finding::note("privileges", detail));
    }
    let admin = store.admin();
    let warnings = with_timeout(setup_warnings(&*store, admin, settings))
        .await
        .unwrap_or_else(|error| vec![format!("cannot check for unsafe grants and settings: {error}")]);
    findings.extend(warnings.into_iter().map(|warning| Finding::note("database setup", warning)));
    match with_timeout(admin.role_access()).await {
        Ok(lines) => findings.extend(lines.into_iter().map(|line| Finding::passed("access", line))),
        Err(error) => findings.push(Finding::note("access", format!("cannot list the roles: {error}"))),
    }
    let (queues, view) = match is_current {
        true => queues(&*store, settings).await,
        false => (Vec::new(), None),
    };
    // Skip the schema inspection if a table is locked, because the inspection would wait for the lock.
    if view.as_ref().is_none_or(|view| !view.is_locked) {
        match unless_blocked(&*store, store.setup_problems()).await {
            Ok(problems) => {
                findings.extend(problems.into_iter().map(|problem| Finding::failed("schema", problem)));
            }
            // Ignore this error, because the schema version check above has already reported a failure.
            Err(_) if !is_current => {}
            Err(error) => findings.push(Finding::failed("schema", error.to_string())),
        }
    }
    findings.extend(queues);
    if view.as_ref().is_some_and(|view| !view.is_locked) {
        findings.extend(check::application_tables(&*store).await);
    }
    store.close().await;
    (findings, view)
}

async fn setup_warnings(
    store: &dyn Store,
    admin: &dyn AdminStore,
    settings: &ResolvedConfig,
) -> Result<Vec<String>, StoreError> {
    let mut warnings = admin.setup_warnings().await?;
    if settings.sinks.values().any(|sink| sink.kind.tenant_header().is_some()) {
        warnings.extend(store.routing().policy_warnings().await?);
    }
    Ok(warnings)
}

async fn is_read_only(store: &dyn Store) -> bool {
    with_timeout(store.admin().is_read_only()).await.unwrap_or(false)
}

async fn schema(store: &dyn Store) -> Option<Finding> {
    Some(match result_or_lock(store, store.schema_state()).await.ok()? {
        Ok(SchemaState::Current { applied }) => Finding::passed("schema", format!("version {applied}")),
        Ok(state) => Finding::failed("schema", require_current(&state).err()?),
        Err(error) => Finding::failed("schema", error.to_string()),
    })
}

/// Returns the findings for the queues, and the snapshot that they are based on.
async fn queues(store: &dyn Store, settings: &ResolvedConfig) -> (Vec<Finding>, Option<View>) {
    let (view, reasons) = match why::diagnose(store, settings).await {
        Ok(found) => found,
        Err(error) => return (vec![Finding::failed("queues", error.to_string())], None),
    };
    (check::queues(&view, &reasons), Some(view))
}

async fn sinks(settings: &ResolvedConfig, prepared: Vec<Result<PreparedSink, String>>) -> Vec<Finding> {
    let mut findings = Vec::new();
    for ((name, resolved), prepared) in settings.sinks.iter().zip(prepared) {
        let what = format!("sink {name}");
        let sink = match prepared {
            Ok(PreparedSink::Ready(sink)) => sink,
            // The database's own findings already report that it is unusable, or that the role is read-only.
            Ok(prepared) => match database::connect(settings, false).await {
                Ok(store) if !is_read_only(&*store).await => prepared.build(&store),
                _ => continue,
            },
            Err(error) => {
                findings.push(Finding::failed(what, error));
                continue;
            }
        };
        let sink = sink.into_internal();
        let checked = sink.check(Instant::now() + SINK_TIMEOUT).await;
        let is_reachable = checked.is_ok();
        match checked {
            Ok(detail) => findings.extend(passed_with_warnings(&what, &what, &detail)),
            Err(error) => findings.push(Finding::failed(what, error)),
        }
        for queue in settings.queues.iter().filter(|queue| queue.sink == *name) {
            let what = format!("destination of queue {}", queue.policy.name);
            match review_queue(queue, &*sink, &resolved.envelope) {
                Some(Mistake::Certain(error)) => {
                    let advice = "Events wait until you correct the configuration and restart the relay.";
                    findings.push(Finding::failed(what, format!("{} {advice}", sentence(&error))));
                    continue;
                }
                Some(Mistake::Possible(error)) => findings.push(Finding::note(what, error)),
                None => {}
            }
            if is_reachable {
                findings.extend(destination(queue, &*sink).await);
            }
        }
        sink.close().await;
    }
    findings
}

/// Checks a queue's destination at its sink. Templated destinations are not looked up, because their value depends on
/// the event.
async fn destination(queue: &ResolvedQueue, sink: &dyn InternalSink) -> Vec<Finding> {
    let mut findings = Vec::new();
    let Some(destination) = &queue.destination else { return findings };
    if let Some(warning) = sink.order_warning(destination).filter(|_| queue.policy.ordering == Ordering::Key)
    {
        findings.push(Finding::note(format!("ordering of queue {}", queue.policy.name), warning));
    }
    if destination.contains('{') {
        return findings;
    }
    let what = format!("destination of queue {}", queue.policy.name);
    match sink.look_up(destination, Instant::now() + SINK_TIMEOUT).await {
        Ok(Some(detail)) => {
            findings.extend(passed_with_warnings(&what, &format!("queue {}", queue.policy.name), &detail));
        }
        Ok(None) => {}
        Err(error) => findings.push(Finding::failed(what, error)),
    }
    findings
}

/// Returns the finding of a sink's successful check, and a note about `subject` for each durability warning.
fn passed_with_warnings(what: &str, subject: &str, detail: &str) -> Vec<Finding> {
    let (summary, warnings) = split_warnings(detail);
    let notes = warnings.map(|warning| Finding::note(format!("durability of {subject}"), warning));
    std::iter::once(Finding::passed(what, summary)).chain(notes).collect()
}
