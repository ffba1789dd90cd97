//! Creates the tokens with which the Kafka sink logs in to Amazon MSK.

mod credentials;
mod signature;

use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use serde::Deserialize;
use tokio::time::timeout;

use self::credentials::CredentialSource;
use super::config::Options;
use crate::shared::error::{OptionError, read_error};
use crate::shared::secrets::reload::Reloading;
use crate::shared::secrets::secret::{self, Secret};

/// The time limit for finding credentials, which can involve STS or a `credential_process`.
const CREDENTIALS_TIMEOUT: Duration = Duration::from_secs(30);

/// The Kafka sink's `msk_iam` table. The relay resolves `*_file` options only at the top level of a sink.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields, expecting = "a table such as { region = \"eu-west-1\" }")]
pub(crate) struct MskOptions {
    region: Option<String>,
    role_arn: Option<String>,
    access_key_id: Option<Secret>,
    access_key_id_file: Option<PathBuf>,
    secret_access_key: Option<Secret>,
    secret_access_key_file: Option<PathBuf>,
    session_token: Option<Secret>,
    session_token_file: Option<PathBuf>,
}

impl MskOptions {
    /// Creates the signer without looking for credentials.
    pub(crate) fn build(&self, sink: &str) -> Result<Signer, OptionError> {
        let invalid = |problem: &str| OptionError::from(format!("sinks.{sink}.msk_iam: {problem}"));
        let read = |option: &str, text: &Option<Secret>, file: &Option<PathBuf>| match (text, file) {
            (_, None) => Ok(text.clone()),
            (Some(_), Some(_)) => {
                Err(invalid(&format!("`{option}` and `{option}_file` are both set; remove one")))
            }
            (None, Some(file)) => secret::read(file)
                .map(|text| Some(Secret::new(text).kept_in(file)))
                .map_err(|error| read_error(sink, &format!("`msk_iam.{option}_file` ="), file, &error)),
        };
        let options = Options {
            region: self.region.clone(),
            role_arn: self.role_arn.clone(),
            access_key_id: read("access_key_id", &self.access_key_id, &self.access_key_id_file)?,
            secret_access_key: read(
                "secret_access_key",
                &self.secret_access_key,
                &self.secret_access_key_file,
            )?,
            session_token: read("session_token", &self.session_token, &self.session_token_file)?,
            ..Options::default()
        };
        options.validate().map_err(|problem| invalid(&problem))?;
        let Some(region) = self.region.clone() else {
            return Err(invalid(
                "`region` is missing; set it to the cluster's region, such as \"eu-west-1\"",
            ));
        };
        Ok(Signer { region, credentials: Reloading::new(sink, &options, CredentialSource::new)? })
    }
}

pub(crate) struct Signer {
    region: String,
    credentials: Reloading<CredentialSource>,
}

impl Signer {
    /// Returns a new token and its expiry.
    pub(crate) async fn token(&self) -> Result<(String, SystemTime), String> {
        let found = timeout(CREDENTIALS_TIMEOUT, self.credentials.get().fetch()).await;
        let credentials = found.unwrap_or_else(|_| Err("timed out".to_owned())).map_err(|error| {
            format!(
                "cannot obtain AWS credentials; check the relay's IAM role, or `access_key_id`, \
                 `secret_access_key` and `role_arn` in `msk_iam`: {error}"
            )
        })?;
        signature::token(credentials, &self.region, SystemTime::now())
            .map_err(|error| format!("cannot sign a token: {error}; check `region` and the credentials"))
    }
}
