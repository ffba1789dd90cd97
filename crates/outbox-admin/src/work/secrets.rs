//! Finds the secrets that a worker has from its environment and its database URLs.

use std::ffi::OsString;

use outbox_runtime::jobs::command::Secrets;
use outbox_sinks::secret::{HIDDEN, MIN_SECRET_BYTES, is_secret_key, redact_url};
use outbox_store::percent_decoded;

/// The variables that `--hide-secrets` removes, whatever their values. Even the path of a webhook's URL can be a secret.
const PRIVATE_PREFIXES: [&str; 3] = ["OUTBOX_STORE__", "OUTBOX_SOURCE__", "OUTBOX_SINKS__"];

/// Collects the secrets to redact and, if `hides_variables` is set, the variables to keep from commands.
/// `is_custom_secret` selects the paths of secret settings that their names do not reveal.
pub fn collect(
    urls: &[&str],
    environment: impl Iterator<Item = (OsString, OsString)>,
    hides_variables: bool,
    is_custom_secret: fn(&[&str]) -> bool,
) -> Secrets {
    let mut secrets = Secrets::default();
    for url in urls {
        add_url(&mut secrets, url);
    }
    // A framework's command passes the settings of its sinks and databases in these variables, which are not meant for other programs.
    secrets.hide_variable("OUTBOX_CLIENT_CONFIG".into());
    secrets.hide_variable("_OUTBOX_WRITERS".into());
    for (variable, value) in environment {
        let (name, value) = (variable.to_string_lossy(), value.to_string_lossy());
        if !name.starts_with("OUTBOX_") && name != "PGPASSWORD" {
            continue;
        }
        let setting = name.strip_prefix("OUTBOX_").unwrap_or(&name).to_lowercase();
        let path: Vec<_> = setting.split("__").collect();
        let is_secret = path.last().is_some_and(|key| is_secret_key(key))
            || name.contains("__HEADERS__")
            || is_custom_secret(&path);
        if is_secret {
            add_value(&mut secrets, &value);
        } else {
            add_url(&mut secrets, &value);
        }
        if hides_variables && (is_secret || PRIVATE_PREFIXES.iter().any(|prefix| name.starts_with(prefix))) {
            secrets.hide_variable(variable);
        }
    }
    secrets
}

fn add_value(secrets: &mut Secrets, value: &str) {
    if value.trim().len() >= MIN_SECRET_BYTES {
        secrets.replace(value.trim().to_owned(), HIDDEN.to_owned());
    }
}

/// Adds a URL, and each part of it that [`redact_url`] hides, because a program may print the password alone.
fn add_url(secrets: &mut Secrets, url: &str) {
    let shown = redact_url(url);
    if shown == url {
        return;
    }
    let mut visible = shown.split(HIDDEN);
    let mut rest = url.strip_prefix(visible.next().unwrap_or_default()).unwrap_or_default();
    for part in visible {
        let (secret, after) = rest.split_once(part).filter(|_| !part.is_empty()).unwrap_or((rest, ""));
        add_value(secrets, secret);
        add_value(secrets, &percent_decoded(secret).unwrap_or_default());
        rest = after;
    }
    secrets.replace(url.to_owned(), shown);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_are_redacted_alone_and_in_their_urls() {
        let environment = [
            ("OUTBOX_SINKS__A__URL", "redis://u:ab@h"),
            ("OUTBOX_SINKS__A__HEADERS__AUTHORIZATION", "Bearer abc"),
            ("OUTBOX_SINKS__A__TOKEN_FILE", "/run/token"),
            ("OUTBOX_SINKS__TOKENS__TYPE", "stdout"),
            ("OUTBOX_SINKS__B__PIN", "314159"),
            ("PGPASSWORD", "from-libpq"),
            ("APP_SECRET", "not the worker's"),
        ];
        let environment = environment.into_iter().map(|(name, value)| (name.into(), value.into()));
        let secrets =
            collect(&["postgres://u:hun%40ter@h/db?password=second&a=b"], environment, false, |path| {
                path == ["sinks", "b", "pin"]
            });
        assert_eq!(
            secrets.redact("hun@ter hun%40ter second from-libpq Bearer abc redis://u:ab@h"),
            "*** *** *** *** *** redis://u:***@h"
        );
        assert_eq!(secrets.redact("314159"), "***");
        let harmless = "about /run/token stdout not the worker's";
        assert_eq!(secrets.redact(harmless), harmless);
    }
}
