//! The HTTP API through which workers claim jobs and report on them. `docs/openapi.json` describes it.
//!
//! This crate only translates between HTTP and the dispatcher of `outbox-runtime`. It is internal and has no stable API.
#![allow(clippy::exhaustive_structs, reason = "this crate is internal")]

mod auth;
mod error;
mod fields;
mod request;
mod response;
mod routes;
mod server;

pub use auth::BearerTokens;
pub use routes::ApiState;
pub use server::WorkerApi;
