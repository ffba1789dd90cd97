//! Logs in with tokens (SASL/OAUTHBEARER) from `sasl_token_command` or `msk_iam`.
//!
//! One task per sink renews the token, and passes it to every client. rust-rdkafka's own refresh callback is
//! not used, because it blocks delivery reports, cannot send extensions, and never runs for an admin client.

mod extensions;
mod renewal;
mod source;

use std::ffi::CString;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rdkafka::bindings::rd_kafka_oauthbearer_set_token;
use rdkafka::client::{Client, ClientContext};
use rdkafka::types::RDKafkaRespErr;

pub(super) use self::extensions::Extensions;
pub(super) use self::renewal::{Subscription, Tokens};
pub(super) use self::source::{CommandSource, Source};

/// The credentials for a login. The type has no `Debug`, so that it cannot be logged.
pub(super) struct Token {
    text: CString,
    expires_at: SystemTime,
    extensions: Extensions,
}

impl Token {
    /// Returns the time until the token expires, or `None` if it has expired.
    fn remaining(&self) -> Option<Duration> {
        self.expires_at.duration_since(SystemTime::now()).ok()
    }

    /// Makes `client` use this token for new connections and for reauthentication.
    #[allow(unsafe_code, reason = "rust-rdkafka does not wrap this function")]
    pub(super) fn apply<C: ClientContext>(&self, client: &Client<C>) {
        let mut extensions: Vec<_> = self.extensions.words().iter().map(|word| word.as_ptr()).collect();
        let expiry = self.expires_at.duration_since(UNIX_EPOCH).unwrap_or_default();
        // This text is never read, because it can quote the token.
        let mut error = [0; 256];
        // SAFETY: The client is alive, all strings end with NUL, and both lengths are those of their arrays.
        // The function is thread-safe and copies its arguments.
        let code = unsafe {
            rd_kafka_oauthbearer_set_token(
                client.native_ptr(),
                self.text.as_ptr(),
                expiry.as_millis() as i64,
                // librdkafka only logs this name. The broker takes the principal from the token.
                c"outbox".as_ptr(),
                extensions.as_mut_ptr(),
                extensions.len(),
                error.as_mut_ptr(),
                error.len(),
            )
        };
        // The characters have been validated, so the token has just expired. The client gets the next one.
        if code != RDKafkaRespErr::RD_KAFKA_RESP_ERR_NO_ERROR {
            tracing::debug!(?code, "librdkafka rejected a token");
        }
    }
}
