//! Validates the options that select a source of tokens.

#[cfg(not(feature = "kafka-aws"))]
use serde::de::IgnoredAny as MskOptions;

use super::Config;
use super::properties::KERBEROS;
use super::token::{CommandSource, Extensions, Source, Tokens};
use crate::shared::error::OptionError;
use crate::shared::secrets::command::SecretCommand;
#[cfg(feature = "kafka-aws")]
use crate::sinks::aws::msk::MskOptions;

#[derive(Clone, Debug, Default)]
pub(super) struct TokenOptions {
    pub(super) command: Option<SecretCommand>,
    pub(super) extensions: Option<String>,
    pub(super) msk_iam: Option<MskOptions>,
}

impl TokenOptions {
    pub(super) fn is_empty(&self) -> bool {
        self.command.is_none() && self.extensions.is_none() && self.msk_iam.is_none()
    }

    /// Returns the tokens of the sink called `name`, if it has a source. This fetches nothing.
    pub(super) fn build(&self, name: &str, config: &Config) -> Result<Option<Tokens>, OptionError> {
        let invalid = |problem: &str| OptionError::from(format!("sinks.{name}: {problem}"));
        let source: Box<dyn Source> = match (&self.command, &self.msk_iam) {
            (Some(_), Some(_)) => {
                return Err(invalid("`sasl_token_command` and `msk_iam` are both set; remove one"));
            }
            (None, _) if self.extensions.is_some() => {
                return Err(invalid("`sasl_extensions` applies only to `sasl_token_command`; remove it"));
            }
            (None, None) => return Ok(None),
            // librdkafka has OAUTHBEARER only if it is built with OpenSSL.
            (Some(_), None) if !cfg!(feature = "kafka-tls") => {
                return Err(invalid("`sasl_token_command` needs a build with the cargo feature `kafka-tls`"));
            }
            (Some(command), None) => {
                let extensions = Extensions::parse(self.extensions.as_deref().unwrap_or_default());
                let extensions = extensions.map_err(|problem| invalid(&problem))?;
                Box::new(CommandSource { command: command.clone(), extensions })
            }
            (None, Some(_)) if !config.tls => return Err(invalid("`msk_iam` needs `tls = true`")),
            #[cfg(feature = "kafka-aws")]
            (None, Some(options)) => Box::new(options.build(name)?),
            #[cfg(not(feature = "kafka-aws"))]
            (None, Some(_)) => {
                return Err(invalid("`msk_iam` needs a build with the cargo feature `kafka-aws`"));
            }
        };
        match conflict(config) {
            Some(other) => Err(invalid(&format!("`{}` cannot be combined with {other}", source.option()))),
            None => Ok(Some(Tokens::new(name, source))),
        }
    }
}

/// Returns a setting that belongs to another way of logging in, followed by the fix.
fn conflict(config: &Config) -> Option<String> {
    if config.sasl_mechanism.is_some() || config.sasl_username.is_some() || config.sasl_password.is_some() {
        return Some("`sasl_mechanism`, `sasl_username` or `sasl_password`; remove them".to_owned());
    }
    if config.properties.login() == Some(KERBEROS) {
        return Some(format!("{KERBEROS}; remove the property `sasl.mechanism`"));
    }
    let (name, _) = config.properties.passthrough().find(|(name, _)| name.contains("sasl.oauthbearer."))?;
    let fix = if name.ends_with(".extensions") { "use `sasl_extensions` instead" } else { "remove it" };
    Some(format!("the property `{name}`; {fix}"))
}
