//! Validates the options that select a source of tokens.

use super::Config;
use super::properties::KERBEROS;
use super::token::{CommandSource, Extensions, Source, Tokens};
use crate::shared::error::OptionError;

impl Config {
    /// Returns the tokens of the sink called `name`, if it has a source. This fetches nothing.
    pub(super) fn tokens(&self, name: &str) -> Result<Option<Tokens>, OptionError> {
        let invalid = |problem: &str| OptionError::from(format!("sinks.{name}: {problem}"));
        let source: Box<dyn Source> = match (&self.sasl_token_command, &self.msk_iam) {
            (Some(_), Some(_)) => {
                return Err(invalid("`sasl_token_command` and `msk_iam` are both set; remove one"));
            }
            (None, _) if self.sasl_extensions.is_some() => {
                return Err(invalid("`sasl_extensions` applies only to `sasl_token_command`; remove it"));
            }
            (None, None) => return Ok(None),
            // librdkafka has OAUTHBEARER only if it is built with OpenSSL.
            (Some(_), None) if !cfg!(feature = "kafka-tls") => {
                return Err(invalid("`sasl_token_command` needs a build with the cargo feature `kafka-tls`"));
            }
            (Some(command), None) => {
                let extensions = Extensions::parse(self.sasl_extensions.as_deref().unwrap_or_default());
                let extensions = extensions.map_err(|problem| invalid(&problem))?;
                Box::new(CommandSource { command: command.clone(), extensions })
            }
            (None, Some(_)) if !self.tls => return Err(invalid("`msk_iam` needs `tls = true`")),
            #[cfg(feature = "kafka-aws")]
            (None, Some(options)) => Box::new(options.build(name)?),
            #[cfg(not(feature = "kafka-aws"))]
            (None, Some(_)) => {
                return Err(invalid("`msk_iam` needs a build with the cargo feature `kafka-aws`"));
            }
        };
        match conflict(self) {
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

#[cfg(all(test, feature = "kafka-aws"))]
mod tests {
    use super::*;

    fn parse(options: &str) -> Result<Config, String> {
        let table = format!("brokers = '127.0.0.1:1'\n{}", options.replace("; ", "\n"));
        toml::from_str(&table).map_err(|error| error.message().to_owned())
    }

    #[test]
    fn invalid_token_options_are_rejected_with_the_fix() {
        let command = |more: &str| format!("sasl_token_command = 'true'; {more}");
        let msk = |more: &str| format!("tls = true; msk_iam.region = 'eu-west-1'; {more}");
        for (options, expected) in [
            ("sasl_token_comand = 'true'".to_owned(), "`allow_unsafe`, `sasl_token_command`"),
            ("sasl_mechanism = 'OAUTHBEARER'".to_owned(), "set `sasl_token_command`"),
            ("sasl_mechanism = 'AWS_MSK_IAM'".to_owned(), "set `msk_iam"),
            ("properties.'sasl.mechanism' = 'AWS_MSK_IAM'".to_owned(), "set `msk_iam"),
            ("msk_iam.region = 'eu-west-1'".to_owned(), "`tls = true`"),
            ("tls = true; msk_iam = {}".to_owned(), "`region` is missing"),
            (command("sasl_username = 'relay'"), "remove them"),
            (command("properties.'sasl.mechanism' = 'GSSAPI'"), "remove the property"),
            (command("properties.'sasl.oauthbearer.extensions' = 'a=b'"), "use `sasl_extensions`"),
            (command("sasl_extensions = 'a'"), "name=value"),
            (command("sasl_extensions = 'a_b=c'"), "only letters"),
            (command("sasl_extensions = 'auth=c'"), "not `auth`"),
            (msk(&command("")), "remove one"),
            (msk("sasl_mechanism = 'PLAIN'"), "remove them"),
            (msk("sasl_extensions = 'a=b'"), "only to `sasl_token_command`"),
            (msk("msk_iam.role_arn = 'relay'"), "msk_iam: `role_arn` must have the form"),
            (msk("msk_iam.access_key_id = 'a'"), "incomplete credentials"),
        ] {
            let error = parse(&options).and_then(|options| options.build("orders")).err().unwrap();
            assert!(error.contains(expected), "{options}: {error}");
        }
    }

    #[test]
    fn the_token_command_is_redacted() {
        assert!(!format!("{:?}", parse("sasl_token_command = 'echo hunter2'").unwrap()).contains("hunter2"));
    }
}
