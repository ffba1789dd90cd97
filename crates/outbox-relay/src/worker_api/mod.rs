//! The HTTP API through which workers claim jobs and report on them. `docs/openapi.json` describes it.
//!
//! This module only translates between HTTP and the dispatcher of `outbox-runtime`.

mod auth;
mod error;
mod fields;
mod request;
mod response;
mod routes;
mod server;

pub(crate) use auth::BearerTokens;
pub(crate) use server::WorkerApi;
