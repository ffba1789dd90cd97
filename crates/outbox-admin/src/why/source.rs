//! Explains why the rows of a source do not reach the store.

use outbox_runtime::stalls::{ReadProgress, SourceProgress, SourceStall};

use super::code::ReasonCode;
use super::reason::{Reason, Severity};
use crate::command_line::CommandLine;
use crate::format::{duration, sentence};
use crate::status::view::View;

/// Returns a reason for the source, or for each of its tenants that is stalled.
pub(super) fn stalled_sources(view: &View) -> Vec<Reason> {
    let Some(SourceProgress { url, progress, stalled_tenants, .. }) = &view.survey.source else {
        return Vec::new();
    };
    let of_tenants = stalled_tenants.iter().filter_map(|(name, progress)| {
        let reason = stall_reason(&format!("tenant {name} of the source {url}"), progress)?;
        // The other tenants' events are still delivered.
        Some(Reason { severity: Severity::NeedsAttention, ..reason })
    });
    stall_reason(&format!("source {url}"), progress).into_iter().chain(of_tenants).collect()
}

fn stall_reason(
    subject: &str,
    ReadProgress { idle_for, lag, error, stall }: &ReadProgress,
) -> Option<Reason> {
    let unread = match idle_for {
        Some(time) => format!("The {subject} has not been read for {}", duration(*time)),
        None => format!("The {subject} is not being read"),
    };
    let error = error.as_deref().map(|error| format!(" Last error: {}", sentence(error)));
    let (severity, title, cause, command) = match stall.as_ref()? {
        SourceStall::NoReader => {
            let cause = "No running process has [source] in its configuration. Start your Python, Django or Node.js worker, or \
                         `outbox run` or `outbox work` with it. Rust workers do not read it.";
            (Severity::Stopped, unread, format!("{cause}{}", error.unwrap_or_default()), "run")
        }
        SourceStall::Failing => {
            let cause = error.unwrap_or_else(|| " The source or the store does not respond.".to_owned());
            (Severity::Stopped, unread, format!("The processes that read it keep retrying.{cause}"), "check")
        }
        SourceStall::LeaseHeldBy(holder) => {
            let cause = format!(
                "The process {holder} has its lease, and copies nothing into this store. It uses another store, or cannot reach \
                 this one. Stop that process, or give all readers of the source the same store.url."
            );
            (Severity::Stopped, unread, cause, "relays")
        }
        SourceStall::Behind => {
            let title = format!("Copying from the {subject} is {} behind", duration(*lag));
            let cause = "The delay is not shrinking. Check the load of the source and of the store, and lower source.poll_interval if \
                         you have raised it.";
            (Severity::NeedsAttention, title, cause.to_owned(), "relays")
        }
    };
    let text = format!("New events wait in the source. {cause}");
    Some(Reason::new(ReasonCode::SourceStalled, severity, title, text).command(&CommandLine::new(command)))
}

/// Returns the line about the source that `outbox status` prints, if there is a source.
pub fn status_note(view: &View) -> Option<String> {
    let SourceProgress { url, progress, tenant_count, stalled_tenants } = view.survey.source.as_ref()?;
    let ReadProgress { idle_for, lag, error, .. } = progress;
    let read = idle_for
        .map_or_else(|| "not read yet".to_owned(), |time| format!("last read {} ago", duration(time)));
    let error = error.as_ref().map(|error| format!(", last error: {error}")).unwrap_or_default();
    let tenants = tenant_count.map(|count| format!(", tenants: {count}")).unwrap_or_default();
    let names: Vec<_> = stalled_tenants.iter().map(|(name, _)| name.as_str()).collect();
    let stalled = if names.is_empty() { String::new() } else { format!(" (stalled: {})", names.join(", ")) };
    Some(format!("Source {url}: {read}, lag {}{tenants}{stalled}{error}", duration(*lag)))
}
