//! Configures the AWS SDK: its HTTP client, region and credentials.

use std::sync::{Arc, OnceLock};

use aws_config::retry::RetryConfig;
use aws_config::stalled_stream_protection::StalledStreamProtectionConfig;
use aws_config::sts::AssumeRoleProvider;
use aws_config::timeout::TimeoutConfig;
use aws_config::{BehaviorVersion, Region, SdkConfig};
use aws_credential_types::Credentials;
use aws_credential_types::provider::SharedCredentialsProvider;
use aws_smithy_http_client::Builder;
use aws_smithy_http_client::tls::rustls_provider::CryptoMode;
use aws_smithy_http_client::tls::{Provider, TlsContext, TrustStore};
use aws_smithy_runtime_api::client::http::SharedHttpClient;
use rustls::RootCertStore;
use tokio::time::{Instant, timeout_at};

use super::client_cache::{ClientCache, profile_files};
use super::config::Options;
use super::errors::Failure;
use super::service::Service;
use crate::error::OptionError;

/// A client that is created on first use, because finding the region may involve a network request.
pub(super) struct Connection<S> {
    options: Options,
    http: SharedHttpClient,
    clients: ClientCache<S>,
    /// The region of the first client. Reloading the credentials must not move the sink to another region.
    region: OnceLock<Region>,
}

impl<S: Service> Connection<S> {
    pub(super) fn new(options: &Options, name: &str) -> Result<Self, OptionError> {
        Ok(Self {
            http: http_client(options, name)?,
            options: options.clone(),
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
        match (&self.options.endpoint, self.region.get()) {
            (Some(endpoint), _) => format!("{service} at {endpoint}"),
            (None, Some(region)) => format!("{service} in {region}"),
            (None, None) => service,
        }
    }

    async fn load(&self) -> Result<Arc<S>, Failure> {
        let options = &self.options;
        let shared = self.shared_config().await;
        let region = shared.region().ok_or(Failure::NoRegion)?;
        self.region.get_or_init(|| region.clone());
        // These settings are for the service only. Credential providers keep their own timeouts and retries.
        let mut sdk = shared
            .to_builder()
            // The sink retries by itself, so that no request starts after the batch's deadline.
            .retry_config(RetryConfig::disabled())
            .timeout_config(
                TimeoutConfig::disabled().to_builder().connect_timeout(options.connect_timeout).build(),
            )
            .stalled_stream_protection(StalledStreamProtectionConfig::disabled());
        if let Some(role) = &options.role_arn {
            let provider = AssumeRoleProvider::builder(role).session_name("outbox").configure(&shared);
            sdk = sdk.credentials_provider(SharedCredentialsProvider::new(provider.build().await));
        }
        Ok(Arc::new(S::new(&sdk.build(), options)))
    }

    async fn shared_config(&self) -> SdkConfig {
        let options = &self.options;
        let mut loader = aws_config::defaults(BehaviorVersion::latest()).http_client(self.http.clone());
        if let Some(region) = self.region.get().cloned().or_else(|| options.region.clone().map(Region::new)) {
            loader = loader.region(region);
        }
        if let (Some(id), Some(secret)) = (&options.access_key_id, &options.secret_access_key) {
            let token = options.session_token.as_ref().map(|token| token.expose().to_owned());
            loader = loader.credentials_provider(Credentials::new(
                id.expose(),
                secret.expose(),
                token,
                None,
                "outbox",
            ));
        }
        // An emulator also serves the requests that assume a role.
        if let Some(endpoint) = options.endpoint.as_ref().filter(|_| options.is_plain()) {
            loader = loader.endpoint_url(endpoint);
        }
        loader.load().await
    }
}

fn http_client(options: &Options, name: &str) -> Result<SharedHttpClient, OptionError> {
    if options.is_plain() {
        return Ok(Builder::new().build_http());
    }
    let pem = options.tls_files().read(name)?;
    // The SDK would panic on such a certificate.
    if RootCertStore::empty().add_parsable_certificates(pem.authorities()).1 > 0 {
        return Err(format!(
            "sinks.{name}: `ca_file` contains a damaged certificate; copy the whole file again"
        )
        .into());
    }
    let trust = pem.ca.map_or_else(TrustStore::default, |ca| TrustStore::empty().with_pem_certificate(ca));
    let context = TlsContext::builder().with_trust_store(trust).build();
    let context = context.map_err(|error| format!("sinks.{name}: cannot set up TLS: {error}"))?;
    Ok(Builder::new().tls_provider(Provider::Rustls(CryptoMode::Ring)).tls_context(context).build_https())
}
