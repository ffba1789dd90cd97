//! Finds the AWS credentials that sign a token.

use std::env;
use std::sync::Arc;

use aws_config::SdkConfig;
use aws_config::environment::EnvironmentVariableCredentialsProvider;
use aws_config::meta::credentials::CredentialsProviderChain;
use aws_config::profile::ProfileFileCredentialsProvider;
use aws_config::provider_config::ProviderConfig;
use aws_config::web_identity_token::{StaticConfiguration, WebIdentityTokenCredentialsProvider};
use aws_credential_types::Credentials;
use aws_credential_types::provider::{ProvideCredentials, SharedCredentialsProvider};

use crate::shared::error::OptionError;
use crate::sinks::aws::client_cache::{ClientCache, profile_files};
use crate::sinks::aws::config::Options;
use crate::sinks::aws::errors::describe_causes;
use crate::sinks::aws::sdk::{SESSION_NAME, SdkLoader};

pub(super) struct CredentialSource {
    loader: SdkLoader,
    configs: ClientCache<SdkConfig>,
}

impl CredentialSource {
    pub(super) fn new(options: &Options, sink: &str) -> Result<Self, OptionError> {
        Ok(Self { loader: SdkLoader::new(options, sink)?, configs: ClientCache::new(profile_files()) })
    }

    pub(super) async fn fetch(&self) -> Result<Credentials, String> {
        let slot = self.configs.current();
        // Signing succeeds even with revoked keys, so read the profile files again for each token.
        self.configs.discard(&slot);
        let config = slot.client.get_or_init(|| self.load()).await;
        let provider = config.credentials_provider().ok_or("the AWS SDK has no credentials provider")?;
        provider.provide_credentials().await.map_err(|error| describe_causes(Some(&error)))
    }

    async fn load(&self) -> Arc<SdkConfig> {
        let mut config = self.loader.load(None).await;
        if self.loader.options.access_key_id.is_none()
            && let Some(chain) = web_identity_chain(&config)
        {
            config =
                config.into_builder().credentials_provider(SharedCredentialsProvider::new(chain)).build();
        }
        Arc::new(self.loader.assume_role(config).await)
    }
}

/// If the environment has a web identity, returns the SDK's chain up to that source, with a fixed session name.
///
/// The SDK's default name contains the time. The name is part of the Kafka principal, and a broker closes a
/// connection whose principal changes.
fn web_identity_chain(sdk: &SdkConfig) -> Option<CredentialsProviderChain> {
    let identity = StaticConfiguration {
        web_identity_token_file: env::var("AWS_WEB_IDENTITY_TOKEN_FILE").ok()?.into(),
        role_arn: env::var("AWS_ROLE_ARN").ok()?,
        session_name: env::var("AWS_ROLE_SESSION_NAME").unwrap_or_else(|_| SESSION_NAME.to_owned()),
    };
    let config = ProviderConfig::without_region()
        .with_region(sdk.region().cloned())
        .with_http_client(sdk.http_client()?)
        .with_behavior_version(sdk.behavior_version())
        .with_use_fips(sdk.use_fips())
        .with_use_dual_stack(sdk.use_dual_stack());
    let provider =
        WebIdentityTokenCredentialsProvider::builder().configure(&config).static_configuration(identity);
    let chain =
        CredentialsProviderChain::first_try("Environment", EnvironmentVariableCredentialsProvider::new())
            .or_else("Profile", ProfileFileCredentialsProvider::builder().configure(&config).build())
            .or_else("WebIdentityToken", provider.build());
    Some(chain)
}
