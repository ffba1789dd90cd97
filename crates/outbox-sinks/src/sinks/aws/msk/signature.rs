//! Signs an MSK token, which is a presigned URL in Base64. Nothing is sent to that URL.

use std::error::Error;
use std::iter;
use std::time::{Duration, SystemTime};

use aws_credential_types::Credentials;
use aws_sigv4::http_request::{SignableBody, SignableRequest, SignatureLocation, SigningSettings, sign};
use aws_sigv4::sign::v4::SigningParams;
use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};

const TOKEN_LIFETIME: Duration = Duration::from_secs(900);

/// The characters that Signature Version 4 encodes.
const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// Returns a token, and the time at which it or the credentials expire.
pub(super) fn token(
    credentials: Credentials,
    region: &str,
    now: SystemTime,
) -> Result<(String, SystemTime), Box<dyn Error>> {
    let expires_at = credentials.expiry().into_iter().fold(now + TOKEN_LIFETIME, SystemTime::min);
    let mut settings = SigningSettings::default();
    settings.signature_location = SignatureLocation::QueryParams;
    settings.expires_in = Some(TOKEN_LIFETIME);
    let identity = credentials.into();
    let parameters = SigningParams::builder().identity(&identity).region(region).name("kafka-cluster");
    let parameters = parameters.time(now).settings(settings).build()?.into();
    let mut url = format!("https://kafka.{region}.amazonaws.com/?Action=kafka-cluster%3AConnect");
    let signed =
        sign(SignableRequest::new("GET", &url, iter::empty(), SignableBody::Bytes(&[]))?, &parameters)?;
    for (name, value) in signed.output().params() {
        url += &format!("&{name}={}", utf8_percent_encode(value, RESERVED));
    }
    // AWS's own signers also leave this parameter out of the signature.
    url += concat!("&User-Agent=outbox%2F", env!("CARGO_PKG_VERSION"));
    Ok((BASE64_URL_SAFE_NO_PAD.encode(url), expires_at))
}

#[cfg(test)]
mod tests {
    use std::time::UNIX_EPOCH;

    use super::*;

    fn at(seconds: u64) -> SystemTime {
        UNIX_EPOCH + Duration::from_secs(1_800_000_000 + seconds)
    }

    /// The expected values come from aws-msk-iam-sasl-signer-python 1.0.2, with the same keys and time.
    #[test]
    fn signatures_equal_those_of_the_python_signer() {
        for (session_token, signature, rest) in [
            (None, "0718ab399d1dc40c7670c02b232fefafa3a5d35d5fe03a3e4fad972a969ffdbd", ""),
            (
                Some("a+b/c=~ d"),
                "f3b66efd862d282430893e5135776f49e82686363c7257fd82bee20a4f42c205",
                "&X-Amz-Security-Token=a%2Bb%2Fc%3D~%20d",
            ),
        ] {
            let credentials =
                Credentials::new("KEY", "secret/+", session_token.map(Into::into), None, "test");
            let (token, _) = token(credentials, "eu-west-1", at(0)).unwrap();
            let url = String::from_utf8(BASE64_URL_SAFE_NO_PAD.decode(token).unwrap()).unwrap();
            let expected = format!(
                "https://kafka.eu-west-1.amazonaws.com/?Action=kafka-cluster%3AConnect\
                 &X-Amz-Algorithm=AWS4-HMAC-SHA256\
                 &X-Amz-Credential=KEY%2F20270115%2Feu-west-1%2Fkafka-cluster%2Faws4_request\
                 &X-Amz-Date=20270115T080000Z&X-Amz-Expires=900&X-Amz-SignedHeaders=host\
                 &X-Amz-Signature={signature}{rest}"
            );
            assert_eq!(url.split_once("&User-Agent=").unwrap().0, expected);
        }
    }

    #[test]
    fn a_token_expires_no_later_than_its_credentials() {
        for (expiry, expected) in [(None, 900), (Some(3600), 900), (Some(60), 60)] {
            let credentials = Credentials::new("KEY", "secret", None, expiry.map(at), "test");
            assert_eq!(token(credentials, "eu-west-1", at(0)).unwrap().1, at(expected));
        }
    }
}
