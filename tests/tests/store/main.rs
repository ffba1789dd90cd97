//! Database tests: the store contract, a randomised model test, protocol model checks and the client
//! libraries.

mod blocked;
mod contract;
mod copies;
mod dead_letter_defaults;
mod enqueue;
mod enqueue_function;
mod enqueue_rusqlite;
mod enqueue_tokio_postgres;
mod guide;
mod interference;
mod manual_updates;
mod model;
mod oldest_postgres;
mod orphans;
mod pages;
mod pinned;
mod plain_sql;
mod postgres;
mod processed;
mod protocol;
mod released;
mod repairs;
mod scan_cursor;
mod wake_up;
