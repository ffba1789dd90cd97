//! Creates the client of SQS or SNS, and makes calls with it.

use std::sync::{Arc, OnceLock};

use aws_config::Region;
use aws_config::retry::RetryConfig;
use aws_config::stalled_stream_protection::StalledStreamProtectionConfig;
use aws_config::timeout::TimeoutConfig;
use tokio::time::{Instant, timeout_at};

use super::client_cache::{ClientCache, profile_files};
use super::config::Options;
use super::errors::Failure;
use super::sdk::SdkLoader;
use super::service::Service;
use crate::shared::error::OptionError;

/// A client that is created on first use, because finding the region may involve a network request.
pub(super) struct Connection<S> {
    loader: SdkLoader,
    clients: ClientCache<S>,
    /// The region of the first client. Reloading the credentials must not move the sink to another region.
    region: OnceLock<Region>,
}

impl<S: Service> Connection<S> {
    pub(super) fn new(options: &Options, name: &str) -> Result<Self, OptionError> {
        Ok(Self {
            loader: SdkLoader::new(options, name)?,
            clients: ClientCache::new(profile_files()),
            region: OnceLock::new(),
        })
    }

    /// Makes an API call, and cancels it at `deadline`.
    pub(super) async fn call<T, F: Future<Output = Result<T, Failure>>>(
        &self,
        deadline: Instant,
        call: impl FnOnce(Arc<S>) -> F,
    ) -> Result<T, Failure> {
        let slot = self.clients.current();
        let response = async {
            let client = slot.client.get_or_try_init(|| self.load()).await?;
            call(Arc::clone(client)).await
        };
        let result = timeout_at(deadline, response).await.unwrap_or(Err(Failure::Timeout));
        result.inspect_err(|failure| self.clients.record_failure(&slot, failure.kind()))
    }

    /// Returns the service's name, and its endpoint or region.
    pub(super) fn address(&self) -> String {
        let service = S::KIND.to_uppercase();
        match (&self.loader.options.endpoint, self.region.get()) {
            (Some(endpoint), _) => format!("{service} at {endpoint}"),
            (None, Some(region)) => format!("{service} in {region}"),
            (None, None) => service,
        }
    }

    async fn load(&self) -> Result<Arc<S>, Failure> {
        let options = &self.loader.options;
        let shared = self.loader.load(self.region.get().cloned()).await;
        let region = shared.region().ok_or(Failure::NoRegion)?;
        self.region.get_or_init(|| region.clone());
        // These settings are for the service only. Credential providers keep their own timeouts and retries.
        let sdk = self
            .loader
            .assume_role(shared)
            .await
            .into_builder()
            // The sink retries by itself, so that no request starts after the batch's deadline.
            .retry_config(RetryConfig::disabled())
            .timeout_config(
                TimeoutConfig::disabled().to_builder().connect_timeout(options.connect_timeout).build(),
            )
            .stalled_stream_protection(StalledStreamProtectionConfig::disabled());
        Ok(Arc::new(S::new(&sdk.build(), options)))
    }
}
