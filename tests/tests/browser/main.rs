//! Tests the web console in a browser.

mod backlog;
mod driver;
mod endpoints;
mod events;
mod incident;
mod jobs;
mod repairs;
