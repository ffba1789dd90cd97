//! Fetches a token from a command or from AWS.

use std::ffi::CString;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use async_trait::async_trait;
use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;

use super::{Extensions, Token};
use crate::shared::secrets::command::SecretCommand;

/// The lifetime of a token that does not state its expiry.
const ASSUMED_LIFETIME: Duration = Duration::from_secs(120);

/// Limits a stated lifetime, because a distant expiry overflows in librdkafka.
const MAX_LIFETIME: Duration = Duration::from_secs(24 * 60 * 60);

#[async_trait]
pub(in crate::sinks::kafka) trait Source: Send + Sync {
    /// Returns the option that selects this source.
    fn option(&self) -> &'static str;

    /// Returns the advice for a token that a broker has rejected.
    fn login_hint(&self) -> &'static str;

    /// Fetches a token within the source's own time limit. An error never contains a token.
    async fn fetch(&self) -> Result<Token, String>;
}

pub(in crate::sinks::kafka) struct CommandSource {
    pub(in crate::sinks::kafka) command: SecretCommand,
    pub(in crate::sinks::kafka) extensions: Extensions,
}

#[async_trait]
impl Source for CommandSource {
    fn option(&self) -> &'static str {
        "sasl_token_command"
    }

    fn login_hint(&self) -> &'static str {
        "; check the token that `sasl_token_command` prints, and whether the cluster needs `sasl_extensions`"
    }

    async fn fetch(&self) -> Result<Token, String> {
        let output = self.command.clone().run(self.option(), "token").await?;
        let token = output.trim();
        let is_token = !token.is_empty() && token.bytes().all(|c| c.is_ascii_graphic() && c != b'"');
        let text = CString::new(token).ok().filter(|_| is_token).ok_or(
            "sasl_token_command printed spaces, quotes or other characters that a token cannot contain; \
             print only the token, without JSON or the word Bearer",
        )?;
        Ok(Token { text, expires_at: expiry(token, SystemTime::now()), extensions: self.extensions.clone() })
    }
}

fn expiry(token: &str, now: SystemTime) -> SystemTime {
    let Some(seconds) = expiry_claim(token) else { return now + ASSUMED_LIFETIME };
    let latest = now.duration_since(UNIX_EPOCH).unwrap_or_default() + MAX_LIFETIME;
    UNIX_EPOCH + Duration::from_secs_f64(seconds.clamp(0.0, latest.as_secs_f64()))
}

/// Returns the `exp` claim of a JSON Web Token. The broker verifies the signature.
fn expiry_claim(token: &str) -> Option<f64> {
    let claims = BASE64_URL_SAFE_NO_PAD.decode(token.split('.').nth(1)?.trim_end_matches('=')).ok()?;
    serde_json::from_slice::<serde_json::Value>(&claims).ok()?.get("exp")?.as_f64()
}

#[cfg(feature = "kafka-aws")]
#[async_trait]
impl Source for crate::sinks::aws::msk::Signer {
    fn option(&self) -> &'static str {
        "msk_iam"
    }

    fn login_hint(&self) -> &'static str {
        "; check `msk_iam.region`, and that the IAM policy allows kafka-cluster:Connect"
    }

    async fn fetch(&self) -> Result<Token, String> {
        let (text, expires_at) = self.token().await.map_err(|error| format!("msk_iam {error}"))?;
        let text = CString::new(text).expect("Base64 has no NUL character");
        Ok(Token { text, expires_at, extensions: Extensions::default() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_expiry_comes_from_the_exp_claim_if_there_is_one() {
        let jwt = |claims: &str| format!("e30.{}.c2ln", BASE64_URL_SAFE_NO_PAD.encode(claims));
        let at = |seconds| UNIX_EPOCH + Duration::from_secs_f64(seconds);
        for (token, expected) in [
            (jwt(r#"{"exp":4600}"#), 4600.0),
            (jwt(r#"{"exp":1000.5}"#), 1000.5),
            (jwt(r#"{"exp":-1}"#), 0.0),
            (jwt(r#"{"exp":1e300}"#), 87_400.0),
            (jwt("{}"), 1120.0),
            ("opaque".to_owned(), 1120.0),
            ("also.opaque".to_owned(), 1120.0),
        ] {
            assert_eq!(expiry(&token, at(1000.0)), at(expected), "{token}");
        }
    }

    #[tokio::test]
    async fn output_that_is_not_a_token_is_rejected_without_being_quoted() {
        for output in ["Bearer hunter2", r#"{"access_token":"hunter2"}"#, "hunter2ü", " "] {
            let command = serde_json::from_value(serde_json::json!(["echo", output])).unwrap();
            let source = CommandSource { command, extensions: Extensions::default() };
            let error = source.fetch().await.err().unwrap();
            assert!(error.contains("print only the token") && !error.contains("hunter2"), "{error}");
        }
    }
}
