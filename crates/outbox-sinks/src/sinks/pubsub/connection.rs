//! Sends authenticated requests to the REST API.

use std::fs;
use std::path::Path;
use std::time::Duration;

use reqwest::header::CONTENT_TYPE;
use reqwest::redirect::Policy;
use reqwest::{Certificate, Client, RequestBuilder};
use serde::de::DeserializeOwned;

use super::config::Options;
use super::credentials::Source;
use super::errors::{Failure, chain};
use super::tokens::Tokens;
use crate::custom::{ErrorKind, SendError};

/// A request is lost if the server closes its idle connection at that moment, so the client closes it first.
const IDLE_TIMEOUT: Duration = Duration::from_secs(4);
/// Pub/Sub's responses are far smaller. This limits the memory that a wrong endpoint can use.
const MAX_RESPONSE_BYTES: usize = 1 << 20;

pub(super) struct Connection {
    client: Client,
    pub(super) origin: String,
    /// `None` for an emulator, so that a token is never sent unencrypted.
    tokens: Option<Tokens>,
}

impl Connection {
    pub(super) fn new(options: &Options) -> Result<Self, String> {
        let origin = options.origin()?;
        let mut builder = Client::builder()
            .http1_only()
            .no_proxy()
            .redirect(Policy::none())
            .retry(reqwest::retry::never())
            .connect_timeout(options.setup_timeout())
            .pool_idle_timeout(IDLE_TIMEOUT);
        let tokens = if origin.starts_with("http://") {
            if options.credentials_file.is_some() || options.ca_file.is_some() {
                return Err(
                    "an http:// `endpoint` is an emulator, which uses neither `credentials_file` nor \
                            `ca_file`; remove them, or use https://"
                        .to_owned(),
                );
            }
            // Loading the system's CA certificates fails if it has none.
            builder = builder.tls_certs_only([]);
            None
        } else {
            if let Some(path) = &options.ca_file {
                builder = builder.tls_certs_only(read_certificates(path)?);
            }
            Some(Tokens::new(Source::new(options.credentials_file.as_deref())?, options.setup_timeout()))
        };
        let client = builder.build().map_err(|error| {
            let cause = chain(&error).last().unwrap_or(&error);
            format!("cannot set up TLS: {cause}; check `ca_file`, or install the system's CA certificates")
        })?;
        Ok(Self { client, origin, tokens })
    }

    pub(super) async fn wait_for_token(&self) -> Result<(), String> {
        let Some(tokens) = &self.tokens else { return Ok(()) };
        tokens.headers().await.map(drop)
    }

    pub(super) async fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T, Failure> {
        self.call(self.client.get(self.url(path)), &["UNAUTHENTICATED"]).await
    }

    pub(super) async fn post<T: DeserializeOwned>(&self, path: &str, json: Vec<u8>) -> Result<T, Failure> {
        let request = self.client.post(self.url(path)).header(CONTENT_TYPE, "application/json").body(json);
        // The fix for a denial may be another account. Denied reads are normal for a publisher.
        self.call(request, &["UNAUTHENTICATED", "PERMISSION_DENIED"]).await
    }

    fn url(&self, path: &str) -> String {
        format!("{}/v1/{path}", self.origin)
    }

    /// Sends a request. A response with one of `reloading_statuses` replaces the credentials.
    async fn call<T: DeserializeOwned>(
        &self,
        request: RequestBuilder,
        reloading_statuses: &[&str],
    ) -> Result<T, Failure> {
        let Some(tokens) = &self.tokens else { return self.execute(request).await };
        let (headers, session) = tokens
            .headers()
            .await
            .map_err(|problem| Failure::Other(SendError::new(ErrorKind::Authentication, problem)))?;
        let result = self.execute(request.headers(headers)).await;
        if matches!(&result, Err(Failure::Status(error)) if reloading_statuses.contains(&&*error.status)) {
            session.discard();
        }
        result
    }

    async fn execute<T: DeserializeOwned>(&self, request: RequestBuilder) -> Result<T, Failure> {
        let failure = |error| Failure::from_transport(&self.origin, &error);
        let mut response = request.send().await.map_err(failure)?;
        let mut body = Vec::new();
        while body.len() < MAX_RESPONSE_BYTES
            && let Some(chunk) = response.chunk().await.map_err(failure)?
        {
            body.extend_from_slice(&chunk);
        }
        match serde_json::from_slice(&body) {
            Ok(result) if response.status().is_success() => Ok(result),
            _ => Err(Failure::from_response(&self.origin, response.status(), &body)),
        }
    }
}

fn read_certificates(path: &Path) -> Result<Vec<Certificate>, String> {
    let file = path.display();
    let pem = fs::read(path)
        .map_err(|error| format!("cannot read `ca_file` {file}: {error}; check its path and permissions"))?;
    Certificate::from_pem_bundle(&pem).ok().filter(|found| !found.is_empty()).ok_or_else(|| {
        format!(
            "`ca_file` {file} contains no valid certificate; use a plain ASCII file that begins with \
             -----BEGIN CERTIFICATE-----"
        )
    })
}
