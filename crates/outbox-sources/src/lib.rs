//! Copies events from a *source*, which is an outbox table in the application's database, into the store.
//!
//! `protocol` has the rules, over the traits `Source` and `SourceStore`, and `reader` repeats its turns. [`Readers`] keeps a reader
//! for each database that the URL matches. `mysql` and `sqlite` implement the source. This crate is internal and has no stable API.
//! `docs/internals/sources.md` explains the design.
#![allow(
    missing_docs,
    clippy::exhaustive_enums,
    clippy::exhaustive_structs,
    reason = "this crate is internal"
)]

mod convert;
mod database;
#[cfg(feature = "mysql")]
mod mysql;
pub mod names;
mod presence;
mod protocol;
mod reader;
mod readers;
mod row;
mod scheduler;
mod schema;
pub mod source;
mod sqlite;
#[cfg(test)]
mod test_support;
mod used_tenant;
pub mod writers;

pub use database::{
    Catalog, Inspection, Location, SourceDatabase, UrlReader, for_each_source, inspect, is_mysql_url,
    is_sqlite_url,
};
pub use presence::{OtherStore, Presence};
pub use readers::Readers;
pub use source::{Source, SourceError};
pub use used_tenant::has_been_read;

/// Validates a source's URL without connecting, and returns its databases. For each new connection, a MySQL source gets its URL from
/// `read_again`. The database in `store_url` is never a source.
pub fn open(
    url: &str,
    read_again: Option<UrlReader>,
    store_url: &str,
) -> Result<Box<dyn Catalog>, SourceError> {
    if is_sqlite_url(url) {
        return Ok(Box::new(sqlite::Directory::new(url, store_url)?));
    }
    if !is_mysql_url(url) {
        return Err(
            "the URL has an unknown scheme: use mysql://USER:PASSWORD@HOST/DATABASE or sqlite://PATH".into(),
        );
    }
    #[cfg(feature = "mysql")]
    return Ok(Box::new(mysql::MySqlCatalog::new(url, read_again)?));
    #[cfg(not(feature = "mysql"))]
    {
        drop(read_again);
        Err("this build cannot read MySQL: build outbox with the Cargo feature `mysql`".into())
    }
}
