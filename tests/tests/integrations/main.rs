//! Tests with other projects' software: drivers, ORMs, a pooler, a fake clock and deployment tools.
//! `scripts/test integrations` runs them.

mod deploy;
mod languages;
mod litestream;
mod oldest_postgres;
mod poolers;
mod schedules;
mod test_script;
