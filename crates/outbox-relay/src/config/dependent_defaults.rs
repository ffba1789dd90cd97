//! Applies the defaults that depend on another setting.

use figment::value::{Dict, Value};
use outbox_store::OnFailed;

use super::load::LoadedConfig;
use super::workers::DEFAULT_LISTEN;

/// A customer's outage uses attempts, unlike a broker's. These last for almost three days.
const ENDPOINT_MAX_RETRIES: u32 = 20;

/// Larger batches cost PostgreSQL and Kafka less per event. On SQLite, they would hold the application's write lock for longer.
const POSTGRES_TO_KAFKA_BATCH: u32 = 2000;

impl LoadedConfig {
    pub(super) fn apply_dependent_defaults(&mut self) {
        let Self { config, layers, .. } = self;
        let is_default = |path: &[&str]| {
            let path = Vec::from_iter(path.iter().copied().map(str::to_owned));
            layers.iter().all(|layer| layer.get(&path).is_none())
        };
        let is_postgres = matches!(config.store.engine(), Ok(("postgres", _)));
        for (name, queue) in &mut config.queues {
            let Some(sink) = queue.sink.as_ref().and_then(|sink| config.sinks.get(sink)) else { continue };
            if is_postgres && has_type(sink, "kafka") && is_default(&["queues", name, "batch"]) {
                queue.batch = POSTGRES_TO_KAFKA_BATCH;
            }
            if !has_endpoints(sink) {
                continue;
            }
            // A customer cannot discard a dead letter.
            if is_default(&["queues", name, "on_failed"]) {
                queue.on_failed = OnFailed::Skip;
            }
            if is_default(&["queues", name, "max_retries"]) {
                queue.max_retries = ENDPOINT_MAX_RETRIES;
            }
        }
        if config.workers.token_file.is_some() && is_default(&["workers", "listen"]) {
            DEFAULT_LISTEN.clone_into(&mut config.workers.listen);
        }
    }
}

fn has_type(sink: &Dict, name: &str) -> bool {
    sink.get("type").and_then(Value::as_str).is_some_and(|kind| kind.eq_ignore_ascii_case(name))
}

fn has_endpoints(sink: &Dict) -> bool {
    has_type(sink, "http") && sink.get("endpoints").and_then(Value::to_bool_lossy) == Some(true)
}
