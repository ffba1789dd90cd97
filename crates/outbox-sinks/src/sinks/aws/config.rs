//! Defines and validates the options of the SQS and SNS sinks.

use std::path::{Path, PathBuf};
use std::time::Duration;

use serde::Deserialize;

use crate::shared::error::OptionError;
use crate::shared::options::{check_request_limits, lenient, lenient_option};
use crate::shared::secrets::reload::ReloadableConfig;
use crate::shared::secrets::secret::Secret;
use crate::shared::tls::files::TlsFiles;

/// The largest message that either service can be configured to accept.
pub(super) const MAX_MESSAGE_BYTES: u32 = 1 << 20;
const MIN_MESSAGE_BYTES: u32 = 1024;

/// The options of both sinks. `docs/sinks/aws.md` describes them.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Options {
    pub(super) region: Option<String>,
    pub(super) endpoint: Option<String>,
    pub(super) ca_file: Option<PathBuf>,
    #[serde(default = "default_concurrency", deserialize_with = "lenient")]
    pub(super) concurrency: u32,
    #[serde(default = "default_connect_timeout", with = "outbox_store::duration")]
    pub(super) connect_timeout: Duration,
    #[serde(default = "default_request_timeout", with = "outbox_store::duration")]
    pub(super) request_timeout: Duration,
    #[serde(default, deserialize_with = "lenient_option")]
    pub(super) max_message_bytes: Option<u32>,
    pub(super) access_key_id: Option<Secret>,
    pub(super) secret_access_key: Option<Secret>,
    pub(super) session_token: Option<Secret>,
    pub(super) role_arn: Option<String>,
    pub(super) account_id: Option<String>,
}

impl Default for Options {
    fn default() -> Self {
        serde_json::from_str("{}").expect("every option has a default")
    }
}

fn default_concurrency() -> u32 {
    16
}

fn default_connect_timeout() -> Duration {
    Duration::from_secs(5)
}

fn default_request_timeout() -> Duration {
    Duration::from_secs(10)
}

impl ReloadableConfig for Options {
    fn secrets(&mut self) -> Vec<&mut Secret> {
        let secrets = [&mut self.access_key_id, &mut self.secret_access_key, &mut self.session_token];
        secrets.into_iter().flatten().collect()
    }

    fn files(&self) -> Vec<&Path> {
        self.tls_files().paths()
    }
}

impl Options {
    pub(super) fn tls_files(&self) -> TlsFiles<'_> {
        TlsFiles::new(&self.ca_file, &None, &None)
    }

    /// Returns whether `endpoint` uses unencrypted HTTP, as emulators do.
    pub(super) fn is_plain(&self) -> bool {
        self.endpoint.as_ref().is_some_and(|endpoint| endpoint.starts_with("http://"))
    }

    pub(super) fn validate(&self) -> Result<(), OptionError> {
        check_request_limits(
            self.concurrency,
            default_concurrency(),
            self.connect_timeout,
            self.request_timeout,
        )?;
        if self
            .max_message_bytes
            .is_some_and(|bytes| !(MIN_MESSAGE_BYTES..=MAX_MESSAGE_BYTES).contains(&bytes))
        {
            return Err(format!(
                "`max_message_bytes` must be between {MIN_MESSAGE_BYTES} and {MAX_MESSAGE_BYTES}"
            )
            .into());
        }
        self.problem().map_or(Ok(()), |problem| Err(problem.into()))
    }

    fn problem(&self) -> Option<&'static str> {
        let is_invalid = |option: &Option<String>, is_valid: fn(&str) -> bool| {
            option.as_deref().is_some_and(|value| !is_valid(value))
        };
        let has_keys = self.access_key_id.is_some();
        Some(if is_invalid(&self.region, is_region) {
            "`region` is not a region code; use one such as \"eu-west-1\""
        } else if is_invalid(&self.endpoint, is_endpoint) {
            "`endpoint` must have the form `https://host` or `http://host:port`, without credentials"
        } else if is_invalid(&self.role_arn, |arn| arn.starts_with("arn:") && arn.contains(":role/")) {
            "`role_arn` must have the form `arn:aws:iam::ACCOUNT:role/NAME`"
        } else if is_invalid(&self.account_id, |id| id.len() == 12 && id.bytes().all(|c| c.is_ascii_digit()))
        {
            "`account_id` must be the 12 digits of an AWS account id, without hyphens"
        } else if has_keys != self.secret_access_key.is_some() || (self.session_token.is_some() && !has_keys)
        {
            "incomplete credentials: set both `access_key_id` and `secret_access_key`, or remove them and \
             `session_token` to use the AWS SDK's credential chain"
        } else if self.is_plain() && !(has_keys && self.region.is_some()) {
            "an http:// `endpoint` needs `region`, `access_key_id` and `secret_access_key`, because this machine's \
             AWS credentials are never used without TLS; for an emulator, any keys work"
        } else if self.is_plain() && self.ca_file.is_some() {
            "`ca_file` needs an `endpoint` that begins with https://"
        } else {
            return None;
        })
    }
}

fn is_region(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|c| matches!(c, b'a'..=b'z' | b'0'..=b'9' | b'-'))
}

fn is_endpoint(text: &str) -> bool {
    let address = text.strip_prefix("https://").or_else(|| text.strip_prefix("http://"));
    address.is_some_and(|address| {
        !address.is_empty() && address.bytes().all(|c| c.is_ascii_graphic() && !b"@?#".contains(&c))
    })
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn validate(options: Value) -> Result<(), OptionError> {
        serde_json::from_value::<Options>(options).unwrap().validate()
    }

    #[test]
    fn invalid_options_are_named() {
        assert_eq!(validate(json!({})), Ok(()));
        let plain = "http://127.0.0.1:1";
        for (options, expected) in [
            (json!({ "region": "EU West" }), "`region`"),
            (json!({ "endpoint": "127.0.0.1:1" }), "`endpoint`"),
            (json!({ "endpoint": "https://user:password@127.0.0.1:1" }), "without credentials"),
            (json!({ "role_arn": "relay" }), "`role_arn`"),
            (json!({ "account_id": "1234-5678-9012" }), "`account_id`"),
            (json!({ "access_key_id": "a" }), "incomplete credentials"),
            (json!({ "session_token": "t" }), "incomplete credentials"),
            (json!({ "endpoint": plain, "region": "eu-west-1" }), "never used without TLS"),
            (json!({ "endpoint": plain, "access_key_id": "a", "secret_access_key": "s" }), "needs `region`"),
            (json!({ "concurrency": 0 }), "`concurrency`"),
            (json!({ "max_message_bytes": 1_048_577 }), "`max_message_bytes`"),
        ] {
            let error = validate(options).unwrap_err();
            assert!(error.contains(expected), "{error}");
        }
    }
}
