//! Checks the listen addresses of the relay's HTTP servers.

use super::error::ConfigError;

/// Validates the setting `key`, which is `HOST:PORT` or `"off"`. Returns `None` for `"off"`.
pub(super) fn parse(key: &str, listen: &str, example: &str) -> Result<Option<String>, ConfigError> {
    if listen == "off" {
        return Ok(None);
    }
    match listen.rsplit_once(':') {
        Some((host, port)) if !host.is_empty() && port.parse::<u16>().is_ok() => Ok(Some(listen.to_owned())),
        _ => Err(format!(
            "{key} = {listen:?} is not a valid address: use HOST:PORT, such as {example:?}, or \"off\""
        )
        .into()),
    }
}
