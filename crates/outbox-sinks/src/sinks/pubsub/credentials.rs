//! Loads Google credentials, and describes their errors without quoting secrets.

use std::error::Error;
use std::fs;
use std::path::Path;

use google_cloud_auth::build_errors::Error as BuildError;
use google_cloud_auth::credentials::{
    Builder, Credentials, external_account, external_account_authorized_user, impersonated, service_account,
    user_account,
};
use google_cloud_auth::errors::CredentialsError;
use serde_json::Value;

use super::errors::{chain, one_line};

/// The error codes of token servers. They are the only part of a response that is safe to quote.
const OAUTH_ERRORS: [&str; 6] = [
    "invalid_client",
    "invalid_grant",
    "invalid_request",
    "invalid_scope",
    "invalid_target",
    "unauthorized_client",
];

type Build = fn(Value) -> Result<Credentials, BuildError>;

#[derive(Clone)]
pub(super) enum Source {
    ApplicationDefault,
    File { json: Value, build: Build },
}

impl Source {
    pub(super) fn new(credentials_file: Option<&Path>) -> Result<Self, String> {
        let Some(path) = credentials_file else { return Ok(Self::ApplicationDefault) };
        let file = path.to_string_lossy();
        if file.trim_start().starts_with('{') {
            return Err("`credentials_file` is JSON instead of a path; save the JSON in a file".to_owned());
        }
        let bytes = fs::read(path).map_err(|error| {
            format!("cannot read `credentials_file` {file}: {error}; check its path and permissions")
        })?;
        let fix = "use a service account key or a credential configuration as Google provides it, in UTF-8";
        let json: Value = serde_json::from_slice(bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&bytes))
            .map_err(|error| format!("`credentials_file` {file} is not JSON: {error}; {fix}"))?;
        let build: Build = match json["type"].as_str().unwrap_or_default() {
            "service_account" => |json| service_account::Builder::new(json).build(),
            "authorized_user" => |json| user_account::Builder::new(json).build(),
            "impersonated_service_account" => |json| impersonated::Builder::new(json).build(),
            "external_account" => |json| external_account::Builder::new(json).build(),
            "external_account_authorized_user" => {
                |json| external_account_authorized_user::Builder::new(json).build()
            }
            _ => return Err(format!("`credentials_file` {file} has no supported `type`; {fix}")),
        };
        Ok(Self::File { json, build })
    }

    /// Builds credentials, which start to fetch a token in a task. This blocks while it reads files.
    pub(super) fn load(self) -> Result<Credentials, String> {
        // The library panics if it cannot build such a client, even for the metadata server's plain HTTP.
        if reqwest::Client::builder().build().is_err() {
            return Err("the system has no CA certificates, so install them or set SSL_CERT_FILE".to_owned());
        }
        let built = match self {
            Self::ApplicationDefault => Builder::default().build(),
            Self::File { json, build } => build(json),
        };
        built.map_err(|error| match error.to_string() {
            // Other parse errors can quote the file.
            text if error.is_parsing() && !text.contains("missing field") => {
                "the file is malformed".to_owned()
            }
            text => one_line(&text),
        })
    }

    pub(super) fn describe_failure(&self, cause: &str) -> String {
        let (source, fix) = match self {
            Self::ApplicationDefault => (
                "Application Default Credentials",
                "check the attached service account or GOOGLE_APPLICATION_CREDENTIALS, or set `credentials_file`",
            ),
            Self::File { .. } => (
                "`credentials_file`",
                "check the file and any file that it names, and that its token server is reachable",
            ),
        };
        format!("cannot obtain a Google access token from {source}: {cause}; {fix}")
    }
}

/// Returns the step of a token fetch that failed, and its root cause.
pub(super) fn fetch_failure(error: &CredentialsError) -> String {
    let innermost =
        chain(error).filter_map(<dyn Error>::downcast_ref::<CredentialsError>).last().unwrap_or(error);
    let text = innermost.to_string();
    // The rest of the text can quote a private key or a subject token. The library's forecast of future attempts
    // does not apply, because the sink replaces failed credentials.
    let end = [":", ",", "<", " and future", " but future"].iter().filter_map(|mark| text.find(mark)).min();
    let mut parts = vec![text[..end.unwrap_or(text.len())].to_owned()];
    parts.extend(OAUTH_ERRORS.into_iter().find(|code| text.contains(code)).map(str::to_owned));
    parts.extend(chain(innermost).skip(1).last().map(|root| match root.is::<serde_json::Error>() {
        true => "the response is malformed".to_owned(),
        false => root.to_string(),
    }));
    one_line(&parts.join(": "))
}
