//! Kerberos (GSSAPI) authentication.
//!
//! With a keytab, librdkafka runs `kinit` to obtain tickets. Otherwise tickets come from the Kerberos
//! credential cache.

use std::fs::File;

use rdkafka::ClientConfig;

use super::properties::{KERBEROS, Properties};
use crate::shared::error::OptionError;

const KEYTAB: &str = "sasl.kerberos.keytab";
const PRINCIPAL: &str = "sasl.kerberos.principal";
const COMMAND: &str = "sasl.kerberos.kinit.cmd";

/// Validates the Kerberos properties. Disables `kinit` unless a keytab or a `kinit` command is configured.
/// The caller must copy `properties` to `client`.
pub(super) fn set(client: &mut ClientConfig, properties: &Properties) -> Result<(), OptionError> {
    let Some(keytab) = properties.get(KEYTAB) else {
        if properties.get(COMMAND).is_none() {
            // Zero stops librdkafka from running `kinit`.
            client.set("sasl.kerberos.min.time.before.relogin", "0");
        }
        return Ok(());
    };
    if let Err(error) = File::open(keytab) {
        return Err(
            format!("the property `{KEYTAB}` points to {keytab}, which cannot be read: {error}").into()
        );
    }
    if properties.get(PRINCIPAL).is_none() {
        return Err(format!(
            "`{KEYTAB}` requires `{PRINCIPAL}`; run `klist -k {keytab}` to list the available principals"
        )
        .into());
    }
    Ok(())
}

/// Returns advice to append to Kerberos authentication errors, because librdkafka only reports that it has no
/// ticket.
pub(super) fn hint(config: &ClientConfig) -> Option<String> {
    if config.get("sasl.mechanism") != Some(KERBEROS) {
        return None;
    }
    Some(match (config.get(KEYTAB), config.get(PRINCIPAL)) {
        (Some(keytab), Some(principal)) => {
            format!("; check that `kinit -k -t {keytab} {principal}` succeeds on the relay's host")
        }
        _ => {
            format!("; set `{KEYTAB}`, or provide a ticket in KRB5CCNAME or a keytab in KRB5_CLIENT_KTNAME")
        }
    })
}
