//! Parses `sasl_extensions`.

use std::ffi::CString;

use crate::shared::error::OptionError;

/// The SASL extensions (RFC 7628) that accompany a token.
#[derive(Clone, Default)]
pub(in crate::sinks::kafka) struct Extensions(Vec<CString>);

impl Extensions {
    /// Parses `name=value,name=value`. The option is not a table, because the names are case-sensitive and the
    /// names of environment variables are not.
    pub(in crate::sinks::kafka) fn parse(text: &str) -> Result<Self, OptionError> {
        let pairs = text.split(',').filter(|pair| !pair.trim().is_empty());
        let pairs: Option<Vec<_>> = pairs.map(parse_pair).collect();
        pairs.map(|pairs| Self(pairs.concat())).ok_or_else(|| {
            "`sasl_extensions` must have the form \"name=value,name=value\"; a name has only letters and is \
             not `auth`, and a value has only printable ASCII characters"
                .into()
        })
    }

    /// Returns the names and values in alternating order, as librdkafka expects them.
    pub(super) fn words(&self) -> &[CString] {
        &self.0
    }
}

fn parse_pair(pair: &str) -> Option<[CString; 2]> {
    let word = |text: &str, is_allowed: fn(u8) -> bool| {
        CString::new(text).ok().filter(|_| !text.is_empty() && text.bytes().all(is_allowed))
    };
    let (name, value) = pair.split_once('=').filter(|(name, _)| name.trim() != "auth")?;
    Some([word(name.trim(), |c| c.is_ascii_alphabetic())?, word(value.trim(), |c| matches!(c, b' '..=b'~'))?])
}
