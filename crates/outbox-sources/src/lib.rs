//! Copies events from a *source*, which is an outbox table in the application's database, into the store.
//!
//! `protocol` has the rules, over the traits `Source` and `SourceStore`, and `reader` repeats its turns. [`Readers`] keeps a reader
//! for each database that the URL matches. `postgres`, `mysql` and `sqlite` implement the source. This crate is internal and has no stable API.
//! `crates/outbox-sources/PROTOCOL.md` explains the design.
#![allow(
    missing_docs,
    clippy::exhaustive_enums,
    clippy::exhaustive_structs,
    reason = "this crate is internal"
)]

mod connections;
mod convert;
mod database;
#[cfg(feature = "mysql")]
mod mysql;
pub mod names;
mod postgres;
mod presence;
mod protocol;
mod reader;
mod readers;
mod row;
mod scheduler;
mod schema;
mod settings;
pub mod source;
mod sql;
mod sqlite;
#[cfg(test)]
mod test_support;
mod used_tenant;
pub mod writers;

pub use database::{Catalog, Inspection, Location, SourceDatabase, for_each_source, inspect};
pub use presence::{OtherStore, Presence};
pub use readers::Readers;
pub use settings::{PostgresLogin, Settings, UrlReader, is_mysql_url, is_postgres_url, is_sqlite_url};
pub use source::{Source, SourceError};
pub use used_tenant::has_been_read;

/// Validates a source's settings without connecting, and returns its databases.
pub fn open(settings: Settings<'_>) -> Result<Box<dyn Catalog>, SourceError> {
    let url = settings.url;
    if is_postgres_url(url) {
        return Ok(Box::new(postgres::PostgresCatalog::new(settings)?));
    }
    if !is_sqlite_url(url) && !is_mysql_url(url) {
        return Err("the URL has an unknown scheme: use postgres://USER:PASSWORD@HOST/DATABASE, \
                    mysql://USER:PASSWORD@HOST/DATABASE or sqlite://PATH"
            .into());
    }
    if settings.schema.or(settings.discovery_database).is_some() {
        return Err(
            "source.schema and source.discovery_database apply only to PostgreSQL: remove them".into()
        );
    }
    if is_sqlite_url(url) {
        return Ok(Box::new(sqlite::Directory::new(url, settings.store_url)?));
    }
    #[cfg(feature = "mysql")]
    return Ok(Box::new(mysql::MySqlCatalog::new(url, settings.read_again)?));
    #[cfg(not(feature = "mysql"))]
    Err("this build cannot read MySQL: build outbox with the Cargo feature `mysql`".into())
}
