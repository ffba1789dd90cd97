//! Stops a read whose caller has stopped waiting, because the read would hold up all later ones.

use std::sync::{Arc, Mutex, PoisonError};

use rusqlite::{Connection, InterruptHandle};

use crate::error::Error;

enum State {
    Waiting,
    Running(InterruptHandle),
    Ended,
}

/// Interrupts the read's running statement when it is dropped.
pub(super) struct Guard(Arc<Mutex<State>>);

impl Drop for Guard {
    fn drop(&mut self) {
        // The lock keeps the connection from passing to the next read before the interrupt.
        let mut state = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let State::Running(handle) = std::mem::replace(&mut *state, State::Ended) {
            handle.interrupt();
        }
    }
}

/// Returns a guard, and a version of `read` that the guard can interrupt from another thread.
pub(super) fn on_drop<T>(
    read: impl FnOnce(&Connection) -> Result<T, Error>,
) -> (Guard, impl FnOnce(&Connection) -> Result<T, Error>) {
    let state = Arc::new(Mutex::new(State::Waiting));
    (Guard(Arc::clone(&state)), move |conn: &Connection| {
        let enter =
            |next| std::mem::replace(&mut *state.lock().unwrap_or_else(PoisonError::into_inner), next);
        if matches!(enter(State::Running(conn.get_interrupt_handle())), State::Ended) {
            return Err(Error::unavailable("the read was cancelled"));
        }
        let result = read(conn);
        enter(State::Ended);
        result
    })
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    #[test]
    fn dropping_the_guard_stops_only_its_own_read() {
        let conn = Connection::open_in_memory().unwrap();
        let guard = Cell::new(None::<Guard>);
        let drop_between_rows = |conn: &Connection| -> Result<bool, Error> {
            let mut statement = conn.prepare("VALUES (1), (2)")?;
            let mut rows = statement.query([])?;
            rows.next()?;
            guard.set(None);
            Ok(rows.next()?.is_some())
        };
        let (running, read) = on_drop(drop_between_rows);
        guard.set(Some(running));
        assert!(read(&conn).is_err());

        let (waiting, read) = on_drop(drop_between_rows);
        drop(waiting);
        assert!(read(&conn).is_err());

        let (ended, read) = on_drop(drop_between_rows);
        assert!(read(&conn).unwrap());
        guard.set(Some(ended));
        assert!(drop_between_rows(&conn).unwrap());
    }
}
