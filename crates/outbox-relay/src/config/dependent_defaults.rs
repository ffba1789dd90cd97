//! Applies the defaults that depend on another setting.

use figment::value::{Dict, Value};
use outbox_store::OnFailed;

use super::load::LoadedConfig;
use super::workers::DEFAULT_LISTEN;

/// A customer's outage uses attempts, unlike a broker's. These last for almost three days.
const ENDPOINT_MAX_RETRIES: u32 = 20;

impl LoadedConfig {
    pub(super) fn apply_dependent_defaults(&mut self) {
        let Self { config, layers, .. } = self;
        let is_default = |path: &[&str]| {
            let path = Vec::from_iter(path.iter().copied().map(str::to_owned));
            layers.iter().all(|layer| layer.get(&path).is_none())
        };
        for (name, queue) in &mut config.queues {
            if !queue.sink.as_ref().and_then(|sink| config.sinks.get(sink)).is_some_and(has_endpoints) {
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

fn has_endpoints(sink: &Dict) -> bool {
    sink.get("type").and_then(Value::as_str).is_some_and(|kind| kind.eq_ignore_ascii_case("http"))
        && sink.get("endpoints").and_then(Value::to_bool_lossy) == Some(true)
}
