//! Signs requests according to Standard Webhooks (<https://www.standardwebhooks.com>).

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use hmac::{Hmac, KeyInit, Mac};
use ring::signature::Ed25519KeyPair;
use sha2::Sha256;

use crate::shared::error::OptionError;
use crate::shared::secrets::secret::Secret;

const SHARED_KEY_PREFIX: &str = "whsec_";
const PRIVATE_KEY_PREFIX: &str = "whsk_";
/// The allowed lengths of a shared key, in bytes.
const SHARED_KEY_BYTES: std::ops::RangeInclusive<usize> = 24..=64;
/// The length of an Ed25519 seed. In a `whsk_` secret, the public key may follow the seed.
const SEED_BYTES: usize = 32;

/// Signs requests with every configured key. Without keys, requests are unsigned.
pub(super) struct Signer(Vec<Key>);

enum Key {
    /// An HMAC key that is shared with the receiver.
    Shared(Hmac<Sha256>),
    /// An Ed25519 key pair. The receiver needs only the public key.
    Private(Ed25519KeyPair),
}

impl Signer {
    /// Parses a whitespace-separated list of keys. `None` disables signing.
    ///
    /// # Errors
    /// Returns an error if the list is empty or a key is invalid. The error never contains the secret.
    pub(super) fn new(secrets: Option<&Secret>) -> Result<Self, OptionError> {
        let Some(secrets) = secrets else { return Ok(Self(Vec::new())) };
        let keys = secrets.expose().split_whitespace().map(key).collect::<Option<Vec<_>>>();
        match keys.filter(|keys| !keys.is_empty()) {
            Some(keys) => Ok(Self(keys)),
            None => Err(format!(
                "`signing_secret` is invalid: expected `{SHARED_KEY_PREFIX}` followed by {} to {} \
                 bytes in base64, or `{PRIVATE_KEY_PREFIX}` followed by an Ed25519 key in base64 \
                 (separate multiple keys with whitespace); \
                 generate a key with `echo {SHARED_KEY_PREFIX}$(openssl rand -base64 32)`",
                SHARED_KEY_BYTES.start(),
                SHARED_KEY_BYTES.end()
            )
            .into()),
        }
    }

    pub(super) fn signs(&self) -> bool {
        !self.0.is_empty()
    }

    /// Returns the value of `webhook-signature`: one signature per key, separated by spaces.
    pub(super) fn sign(&self, id: &str, timestamp: i64, body: &[u8]) -> String {
        let content = [format!("{id}.{timestamp}.").as_bytes(), body].concat();
        let signature = |key: &Key| match key {
            Key::Shared(key) => {
                let mut mac = key.clone();
                mac.update(&content);
                format!("v1,{}", STANDARD.encode(mac.finalize().into_bytes()))
            }
            Key::Private(key) => format!("v1a,{}", STANDARD.encode(key.sign(&content))),
        };
        self.0.iter().map(signature).collect::<Vec<_>>().join(" ")
    }
}

fn key(secret: &str) -> Option<Key> {
    if let Some(text) = secret.strip_prefix(PRIVATE_KEY_PREFIX) {
        let bytes = STANDARD.decode(text).ok()?;
        let (seed, public) = bytes.split_at_checked(SEED_BYTES)?;
        let pair = match public {
            [] => Ed25519KeyPair::from_seed_unchecked(seed),
            _ => Ed25519KeyPair::from_seed_and_public_key(seed, public),
        };
        return pair.ok().map(Key::Private);
    }
    let bytes = STANDARD.decode(secret.strip_prefix(SHARED_KEY_PREFIX)?).ok()?;
    SHARED_KEY_BYTES.contains(&bytes.len()).then(|| Hmac::new_from_slice(&bytes).ok().map(Key::Shared))?
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECRET: &str = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw";
    const PRIVATE_KEY: &str = "whsk_4uKPjji/dhB8w6GW3YYDnIMYvXcdHrvH6lidTr4Z+EY=";

    fn signer(secret: &str) -> Result<Signer, OptionError> {
        Signer::new(Some(&Secret::new(secret)))
    }

    #[test]
    fn the_signature_matches_the_specification_example() {
        let signed = signer(SECRET).unwrap().sign(
            "msg_p5jXN8AQM9LWM0D4loKWxJek",
            1_614_265_330,
            br#"{"test": 2432232314}"#,
        );
        assert_eq!(signed, "v1,g0hM9SsE+OTPJTGt/tmIKtSyZlE3uFJELVlNIOLJ1OE=");
    }

    #[test]
    fn an_ed25519_signature_verifies_with_the_public_key() {
        let signed = signer(PRIVATE_KEY).unwrap().sign("a", 1, b"{}");
        let signature = STANDARD.decode(signed.strip_prefix("v1a,").unwrap()).unwrap();
        let public = STANDARD.decode("uWKK13PfwqyOgrqT0OrWKcS2uVD7e89+oUKnkoPjx7w=").unwrap();
        let public = ring::signature::UnparsedPublicKey::new(&ring::signature::ED25519, public);
        public.verify(b"a.1.{}", &signature).unwrap();
    }

    #[test]
    fn each_configured_key_adds_one_signature() {
        let both = format!("{SECRET}\n whsec_{}\n{PRIVATE_KEY}", STANDARD.encode([7; 32]));
        let signed = signer(&both).unwrap().sign("a", 1, b"");
        let versions: Vec<_> = signed.split(' ').filter_map(|one| Some(one.split_once(',')?.0)).collect();
        assert_eq!(versions, ["v1", "v1", "v1a"], "{signed}");
        assert!(!Signer::new(None).unwrap().signs());
    }

    #[test]
    fn invalid_keys_are_rejected_without_being_shown() {
        let no_pair = format!("whsk_{}", STANDARD.encode([7; 64]));
        for secret in [
            "",
            "  ",
            "hunter2",
            "whsec_hunter2",
            "whsec_aHVudGVyMg==",
            "whsk_aHVudGVyMg==",
            &no_pair,
            &format!("{SECRET} hunter2"),
        ] {
            let error = signer(secret).err().expect(secret);
            assert!(
                error.contains("whsec_") && !error.contains("hunter2") && !error.contains("MfKQ"),
                "{error}"
            );
        }
    }
}
