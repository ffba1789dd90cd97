//! Tests the public API against real SQLite and PostgreSQL databases.

mod ack;
mod fixture;
mod lifecycle;
mod outcomes;
mod schedules;
mod startup;
mod trace;
