//! Replaces the tracer in a build without the OpenTelemetry SDK.
#![allow(clippy::unused_async, clippy::unused_self, reason = "the signatures are those of the real tracer")]

use std::convert::Infallible;
use std::time::Duration;

use crate::{Sends, TracingOptions};

pub struct Tracer(Infallible);

impl Tracer {
    pub fn validate(_options: &TracingOptions) -> Result<(), String> {
        Err("tracing.endpoint is set, but this binary cannot export spans; rebuild it with the cargo feature `otlp`".to_owned())
    }

    pub fn start(options: &TracingOptions, _relay: &str) -> Result<Self, String> {
        Self::validate(options).map(|()| unreachable!("no options are valid in this build"))
    }

    pub async fn check(options: &TracingOptions) -> Result<String, Vec<String>> {
        Err(Self::validate(options).err().into_iter().collect())
    }

    pub fn record(&self, _sends: &Sends<'_>) {
        match self.0 {}
    }

    pub async fn shut_down(&self, _time_left: Duration) {}
}
