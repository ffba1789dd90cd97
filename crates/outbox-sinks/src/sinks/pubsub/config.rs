//! Defines and validates the Pub/Sub sink's options.

use std::path::PathBuf;
use std::time::Duration;

use reqwest::Url;
use serde::{Deserialize, Serialize};

use super::names::{is_project, is_region};
use crate::custom::duration;

/// The options of the Pub/Sub sink. `docs/sinks/pubsub.md` describes them.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Options {
    pub(super) project: String,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) region: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    endpoint: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) credentials_file: Option<PathBuf>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) ca_file: Option<PathBuf>,
    #[serde(default = "ordering_keys")]
    pub(super) ordering_keys: bool,
    #[serde(default = "concurrency")]
    pub(super) concurrency: u32,
    #[serde(default = "connect_timeout", with = "duration")]
    connect_timeout: Duration,
    #[serde(default = "request_timeout", with = "duration")]
    pub(super) request_timeout: Duration,
}

fn ordering_keys() -> bool {
    true
}

fn concurrency() -> u32 {
    64
}

/// This is shorter than the relay's health check, so that the check reports the cause of a timeout.
fn connect_timeout() -> Duration {
    Duration::from_secs(4)
}

fn request_timeout() -> Duration {
    Duration::from_secs(15)
}

impl Options {
    pub(super) fn validate(&self) -> Result<(), String> {
        if !is_project(&self.project) {
            return Err(format!(
                "`project` = {:?} is not a project id; use the id, such as \"my-shop\", and not the display name",
                self.project
            ));
        }
        if let Some(region) = self.region.as_ref().filter(|region| !is_region(region)) {
            return Err(format!(
                "`region` = {region:?} is not a region; use a name such as \"europe-west1\""
            ));
        }
        if self.connect_timeout.is_zero() {
            return Err("`connect_timeout` must not be zero; use a duration such as \"5s\"".to_owned());
        }
        Ok(())
    }

    /// Returns the scheme, host and port that requests go to.
    pub(super) fn origin(&self) -> Result<String, String> {
        match (&self.endpoint, &self.region) {
            (Some(endpoint), _) => parse_origin(endpoint).ok_or_else(|| {
                // The value is left out, because it may contain a password.
                "`endpoint` must have only a scheme, a host and an optional port; use the form `https://host`, or \
                 `http://host:port` for an emulator"
                    .to_owned()
            }),
            (None, Some(region)) => Ok(format!("https://{region}-pubsub.googleapis.com")),
            (None, None) if self.ordering_keys => {
                Err("Pub/Sub keeps the order only within one region; set `region`, such as \"europe-west1\", or \
                     set `ordering_keys = false`"
                    .to_owned())
            }
            (None, None) => Ok("https://pubsub.googleapis.com".to_owned()),
        }
    }

    /// Returns the time limit for fetching a token, and the one for connecting. Both must end before
    /// `request_timeout`, whose error is less specific.
    pub(super) fn setup_timeout(&self) -> Duration {
        self.connect_timeout.min(self.request_timeout / 3)
    }
}

fn parse_origin(endpoint: &str) -> Option<String> {
    let url = Url::parse(endpoint).ok().filter(|url| matches!(url.scheme(), "http" | "https"))?;
    let origin = url.origin().ascii_serialization();
    (url.as_str().strip_suffix('/') == Some(&origin)).then_some(origin)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_endpoint_overrides_the_region() {
        for (options, origin) in [
            (r#""region": "us-east1""#, "https://us-east1-pubsub.googleapis.com"),
            (r#""region": "us-east1", "endpoint": "http://[::1]:8085/""#, "http://[::1]:8085"),
            (r#""endpoint": "HTTPS://Private.Example:443""#, "https://private.example"),
            (r#""ordering_keys": false"#, "https://pubsub.googleapis.com"),
        ] {
            let options: Options =
                serde_json::from_str(&format!(r#"{{"project": "shop", {options}}}"#)).unwrap();
            assert_eq!(options.origin().as_deref(), Ok(origin));
        }
    }
}
