//! Configures the AWS SDK: its HTTP client, region and credentials.

use aws_config::sts::AssumeRoleProvider;
use aws_config::{BehaviorVersion, Region, SdkConfig};
use aws_credential_types::Credentials;
use aws_credential_types::provider::SharedCredentialsProvider;
use aws_smithy_http_client::Builder;
use aws_smithy_http_client::tls::rustls_provider::CryptoMode;
use aws_smithy_http_client::tls::{Provider, TlsContext, TrustStore};
use aws_smithy_runtime_api::client::http::SharedHttpClient;
use rustls::RootCertStore;

use super::config::Options;
use crate::shared::error::OptionError;

/// The session name of an assumed role.
pub(super) const SESSION_NAME: &str = "outbox";

pub(super) struct SdkLoader {
    pub(super) options: Options,
    http: SharedHttpClient,
}

impl SdkLoader {
    pub(super) fn new(options: &Options, name: &str) -> Result<Self, OptionError> {
        Ok(Self { http: http_client(options, name)?, options: options.clone() })
    }

    /// Loads the configuration without assuming `role_arn`. `region` overrides the option of that name.
    pub(super) async fn load(&self, region: Option<Region>) -> SdkConfig {
        let options = &self.options;
        let mut loader = aws_config::defaults(BehaviorVersion::latest()).http_client(self.http.clone());
        if let Some(region) = region.or_else(|| options.region.clone().map(Region::new)) {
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

    /// Replaces the credentials in `config` with those of `role_arn`, if it is set.
    pub(super) async fn assume_role(&self, config: SdkConfig) -> SdkConfig {
        let Some(role) = &self.options.role_arn else { return config };
        let provider =
            AssumeRoleProvider::builder(role).session_name(SESSION_NAME).configure(&config).build().await;
        config.into_builder().credentials_provider(SharedCredentialsProvider::new(provider)).build()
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
