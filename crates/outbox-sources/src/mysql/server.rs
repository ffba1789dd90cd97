//! Refuses the servers on which the protocol's guarantees would not hold.

use std::collections::HashMap;

use super::connection::Connection;
use crate::database::Inspection;
use crate::row::Row;
use crate::source::SourceError;

/// The first version with expressions as column defaults.
const MIN_MYSQL_VERSION: [u32; 3] = [8, 0, 13];
const MIN_MARIADB_VERSION: [u32; 3] = [10, 11, 0];

type Variables = HashMap<String, String>;

/// Checks the server, and configures the session. The product comes first, because another one may reject the settings.
pub(super) async fn prepare(connection: &mut Connection) -> Result<Inspection, SourceError> {
    let rows = connection.query("SELECT @@version AS version, @@version_comment AS comment LIMIT 1").await?;
    let row = rows.first().ok_or("the server does not report its version")?;
    let server = check_version(&row.text("version")?, &row.text("comment")?)?;
    connection.configure().await?;
    let rows = connection.query(include_str!("sql/variables.sql")).await?;
    let variables = rows.iter().map(|row| Ok((row.text("Variable_name")?, row.text("Value")?)));
    let warnings = check_variables(&variables.collect::<Result<_, SourceError>>()?)?;
    connection.require_writable().await?;
    let notes = warnings.into_iter().map(|warning| ("durability of the source", warning)).collect();
    Ok(Inspection { server, notes })
}

/// Returns the product's name and version.
fn check_version(version: &str, comment: &str) -> Result<String, String> {
    let mentions = |name: &&str| {
        [version, comment].iter().any(|text| text.to_lowercase().contains(&name.to_lowercase()))
    };
    if let Some(product) = ["TiDB", "Vitess", "PlanetScale"].into_iter().find(mentions) {
        return Err(format!(
            "{product} is not supported, because it may not assign seq in the order of the inserts: use MySQL or MariaDB"
        ));
    }
    let (product, minimum) = if version.contains("MariaDB") {
        ("MariaDB", MIN_MARIADB_VERSION)
    } else {
        ("MySQL", MIN_MYSQL_VERSION)
    };
    // Some proxies repeat the prefix that MariaDB sends to old clients.
    let number = version
        .trim_start_matches("5.5.5-")
        .split(|c: char| c != '.' && !c.is_ascii_digit())
        .next()
        .unwrap_or_default();
    let parts: Vec<u32> = number.split('.').map_while(|part| part.parse().ok()).collect();
    if parts[..] < minimum[..] {
        let [major, minor, patch] = minimum;
        return Err(format!("{product} {version} is too old: upgrade to {major}.{minor}.{patch} or later"));
    }
    Ok(format!("{product} {number}"))
}

/// Returns the warnings about the server's settings.
fn check_variables(variables: &Variables) -> Result<Vec<String>, String> {
    let value = |name: &str| variables.get(name).map_or("", String::as_str);
    let has_several_primaries = !value("group_replication_group_name").is_empty()
        && value("group_replication_single_primary_mode") == "OFF";
    if value("wsrep_on") == "ON" || has_several_primaries {
        let cluster = if has_several_primaries { "multi-primary group replication" } else { "Galera" };
        return Err(format!(
            "{cluster} is not supported, because its nodes assign seq independently, which can reorder a key's events: use a \
             single primary"
        ));
    }
    if value("log_bin") == "ON" && value("binlog_format") == "STATEMENT" {
        return Err("binlog_format = STATEMENT is not supported, because it cannot log changes at READ COMMITTED: set it to ROW or \
                    MIXED"
            .to_owned());
    }
    let flush = value("innodb_flush_log_at_trx_commit");
    let warning = matches!(flush, "0" | "2").then(|| {
        format!(
            "innodb_flush_log_at_trx_commit is {flush}, so a crash can undo a transaction whose event has been delivered. Set it to 1."
        )
    });
    Ok(warning.into_iter().collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_supported_products_and_versions_are_accepted() {
        for (version, comment, expected) in [
            ("8.0.13", "", Ok("MySQL 8.0.13")),
            ("8.0.28-log", "Source distribution", Ok("MySQL 8.0.28")),
            ("9.1.0", "", Ok("MySQL 9.1.0")),
            ("10.11.6-MariaDB-0+deb12u1", "Debian 12", Ok("MariaDB 10.11.6")),
            ("5.5.5-11.4.2-MariaDB", "", Ok("MariaDB 11.4.2")),
            ("8.0.12", "", Err("upgrade to 8.0.13")),
            ("5.7.44-log", "", Err("too old")),
            ("10.6.18-MariaDB", "", Err("upgrade to 10.11.0")),
            ("8.0.11-TiDB-v8.1.0", "", Err("TiDB is not supported")),
            ("8.0.30-Vitess", "", Err("Vitess is not supported")),
            ("8.0.30", "Version: 19.0.4 of vitess", Err("Vitess is not supported")),
        ] {
            match (check_version(version, comment), expected) {
                (Ok(server), Ok(expected)) => assert_eq!(server, expected),
                (Err(error), Err(expected)) => assert!(error.contains(expected), "{error}"),
                (result, _) => panic!("{version}: {result:?}"),
            }
        }
    }

    #[test]
    fn several_primaries_and_a_log_of_statements_are_refused() {
        let check = |pairs: &[(&str, &str)]| {
            check_variables(
                &pairs.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect(),
            )
        };
        let (group, mode) = (("group_replication_group_name", "a"), "group_replication_single_primary_mode");
        assert!(
            check(&[("binlog_format", "STATEMENT"), ("log_bin", "ON")])
                .unwrap_err()
                .starts_with("binlog_format")
        );
        assert_eq!(check(&[("binlog_format", "STATEMENT"), ("log_bin", "OFF")]), Ok(Vec::new()));
        assert!(check(&[("wsrep_on", "ON")]).unwrap_err().starts_with("Galera"));
        assert!(check(&[group, (mode, "OFF")]).unwrap_err().starts_with("multi-primary"));
        assert_eq!(check(&[group, (mode, "ON"), ("wsrep_on", "OFF")]), Ok(Vec::new()));
        assert_eq!(check(&[(group.0, ""), (mode, "OFF")]), Ok(Vec::new()));
    }
}
