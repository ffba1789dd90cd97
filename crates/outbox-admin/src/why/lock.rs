//! Diagnoses database locks. A session is named only if it holds a lock that blocks something.

use outbox_store::{QueueStats, RowLock, Session};

use super::code::ReasonCode;
use super::reason::{Reason, Severity};
use crate::format::{counted, duration};
use crate::status::view::{QUERY_TIMEOUT, View};
use crate::wrap::truncated;

/// Maximum number of characters shown of a session's last statement.
const MAX_STATEMENT_CHARS: usize = 200;

/// Reports what blocks all queues: a missing standby, table locks, or a timeout that neither explains.
pub(super) fn database_blockers(view: &View) -> Vec<Reason> {
    let mut reasons = Vec::from_iter(view.missing_standby.as_deref().map(missing_standby));
    reasons.extend(view.sessions.iter().filter_map(table_lock));
    if view.is_locked && reasons.is_empty() {
        let text = format!(
            "A query on the outbox tables timed out after {}, and no blocking session was found. Check the database's load.",
            duration(QUERY_TIMEOUT)
        );
        let title = "The database is slow or locked".to_owned();
        reasons.push(Reason::new(ReasonCode::SlowDatabase, Severity::Stopped, title, text));
    }
    for reason in reasons.iter_mut().filter(|reason| reason.severity == Severity::Stopped) {
        reason.waiting = view.queues.iter().map(|queue| queue.pending + queue.processing).sum();
    }
    reasons
}

fn missing_standby(names: &str) -> Reason {
    let text = format!(
        "The server's synchronous_standby_names is '{names}', but too few of those standbys respond. No job \
         can start, and your application's commits wait too. Restore the standby, or remove it from the \
         setting. Cancelling a wait does not roll back its commit, but leaves it unreplicated."
    );
    let title = "Commits are waiting for a synchronous standby".to_owned();
    Reason::new(ReasonCode::MissingStandby, Severity::Stopped, title, text)
}

/// Reports the session if it has locked an outbox table.
pub fn table_lock(session: &Session) -> Option<Reason> {
    if !session.locks_table {
        return None;
    }
    if session.pid == 0 {
        let text = "Another process holds the SQLite write lock, for example a sqlite3 shell with an open transaction. Commit or roll back that transaction.";
        let title = "Delivery has stopped: the database is locked".to_owned();
        return Some(Reason::new(ReasonCode::TableLock, Severity::Stopped, title, text.to_owned()));
    }
    let (severity, title) = match session.spares_delivery {
        true => (Severity::NeedsAttention, "An outbox table that operator commands need is locked"),
        false => (Severity::Stopped, "Delivery has stopped: an outbox table is locked"),
    };
    let mut text = describe_holder(session);
    if let Some((pid, statement)) = &session.waiter {
        let statement = if statement.is_empty() {
            String::new()
        } else {
            format!(" Its statement is `{}`.", one_line(statement))
        };
        text += &format!(
            " The other sessions are waiting behind pid {pid}, which has requested a stronger lock.{statement} To keep the open transaction, cancel only that request with `SELECT pg_cancel_backend({pid})`."
        );
    }
    Some(Reason::new(ReasonCode::TableLock, severity, title.to_owned(), text))
}

/// Reports the transactions that have locked the queue or some of its next events.
pub(crate) fn row_locks(view: &View, queue: &QueueStats) -> Vec<Reason> {
    let (name, noun) = (queue.queue.as_str(), view.noun(&queue.queue));
    let reason = |lock: &RowLock| {
        let holder = describe_holder(&lock.session);
        let Some(count) = lock.events else {
            let title = format!("Queue {name:?} is locked by an open transaction");
            return Reason::new(ReasonCode::OpenTransaction, Severity::Stopped, title, holder).of(queue);
        };
        let title = format!("Queue {name:?}: an open transaction has locked {}", counted(count, noun));
        let text = format!(
            "Locked {noun}s cannot be claimed or recovered, and later {noun}s with the same key wait too. {holder}"
        );
        Reason::new(ReasonCode::OpenTransaction, Severity::NeedsAttention, title, text).holding(name, count)
    };
    view.row_locks.iter().filter(|lock| lock.queue == name && view.is_held_up(queue)).map(reason).collect()
}

fn describe_holder(session: &Session) -> String {
    let details = if session.is_hidden {
        ". Your role needs pg_read_all_stats to see that session's statement".to_owned()
    } else {
        let query = one_line(&session.query);
        format!(
            ", whose transaction has been open for {}. Its last statement was `{query}`",
            duration(session.open_for)
        )
    };
    format!("The lock is held by {}{details}. {}", describe_session(session), unlock_advice(session.pid))
}

fn one_line(statement: &str) -> String {
    truncated(&statement.split_whitespace().collect::<Vec<_>>().join(" "), MAX_STATEMENT_CHARS).to_owned()
}

/// Explains how to release the locks of a session.
pub(super) fn unlock_advice(pid: i64) -> String {
    format!(
        "Commit or roll back the transaction. As a last resort, `SELECT pg_terminate_backend({pid})` disconnects the session and rolls back all of its uncommitted changes."
    )
}

pub(super) fn describe_session(session: &Session) -> String {
    match session.application.as_str() {
        "" => format!("pid {} (user {})", session.pid, session.user),
        application => format!("pid {} ({application}, user {})", session.pid, session.user),
    }
}
