//! The programs whose costs `steady` and `drain` compare.

use std::path::Path;

/// The program that reads the application's events.
#[derive(Clone, Copy)]
pub(crate) enum Program<'a> {
    Outbox(&'a Path),
    /// A relay that uses the application's PostgreSQL database as its store, instead of as a source.
    Store(&'a Path),
    Textbook,
    /// `pg_recvlogical` with `pgoutput`.
    LogReader,
}
