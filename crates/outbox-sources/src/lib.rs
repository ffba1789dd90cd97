//! Copies events from a *source*, which is an outbox table in the application's database, into the store.
//!
//! `protocol` has the rules, over the traits [`Source`] and `SourceStore`. [`Reader`] repeats its turns, and `mysql` implements
//! the source. This crate is internal and has no stable API. `docs/internals/sources.md` explains the design.
#![allow(
    missing_docs,
    clippy::exhaustive_enums,
    clippy::exhaustive_structs,
    reason = "this crate is internal"
)]

mod convert;
mod database;
#[cfg(test)]
mod memory;
#[cfg(feature = "mysql")]
mod mysql;
mod protocol;
mod reader;
pub mod source;

pub use database::{Inspection, SourceDatabase, UrlReader, is_mysql_url};
pub use reader::Reader;
pub use source::{Source, SourceError};

/// Validates a source's URL without connecting, and returns the source with the warnings about its URL. After a failure, the
/// source gets its URL from `read_again`.
pub fn open(
    url: &str,
    read_again: Option<UrlReader>,
) -> Result<(Box<dyn SourceDatabase>, Vec<String>), SourceError> {
    if !is_mysql_url(url) {
        return Err("the URL has an unknown scheme: use mysql://USER:PASSWORD@HOST/DATABASE".into());
    }
    #[cfg(feature = "mysql")]
    return mysql::open(url, read_again);
    #[cfg(not(feature = "mysql"))]
    {
        drop(read_again);
        Err("this build cannot read MySQL: build outbox with the Cargo feature `mysql`".into())
    }
}
