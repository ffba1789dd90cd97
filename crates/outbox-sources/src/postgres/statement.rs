//! Builds the text of a request. Every value in it is a number, a hexadecimal literal or the server's own output, and a schema's name is
//! a quoted identifier.

use std::fmt::Display;
use std::sync::LazyLock;

use outbox_store::sources::RowKey;
use sha2::{Digest, Sha256};

use crate::sql::{Values, fill};

pub(super) static PREAMBLE: LazyLock<String> = LazyLock::new(|| fill(include_str!("sql/preamble.sql"), &[]));

/// A statement in which `{head}`, `{reader_row}` and `{selected}` stand for those files.
pub(super) struct Statement<'s> {
    pub(super) sql: &'s str,
    pub(super) schema: &'s str,
    pub(super) has_replay_position: bool,
    /// The statement must use each of them, with a cast.
    pub(super) values: Values<'s>,
}

impl Statement<'_> {
    pub(super) fn with_values(&self) -> String {
        self.text(self.values)
    }

    /// Returns a name and the text with parameters. The name is a hash of the text, because a pooler shares sessions between relays.
    pub(super) fn with_parameters(&self) -> (String, String) {
        let parameters: Vec<_> = (1..=self.values.len()).map(|number| format!("${number}")).collect();
        let names = self.values.iter().zip(&parameters).map(|((name, _), parameter)| (*name, parameter as _));
        let text = self.text(&Vec::from_iter(names));
        (format!("outbox_{}", hex::encode(&Sha256::digest(&text)[..12])), text)
    }

    /// Returns what follows the name in an `EXECUTE`.
    pub(super) fn arguments(&self) -> String {
        let values: Vec<_> = self.values.iter().map(|(_, value)| value.to_string()).collect();
        if values.is_empty() { String::new() } else { format!("({})", values.join(", ")) }
    }

    fn text(&self, values: Values<'_>) -> String {
        let sql = self
            .sql
            .replace("{head}", concat!("\n", include_str!("sql/head.sql")))
            .replace("{reader_row}", concat!("\n", include_str!("sql/reader_row.sql")))
            .replace("{selected}", concat!("\n", include_str!("sql/selected.sql")))
            .replace(
                "{replay_position}",
                if self.has_replay_position { "pg_last_wal_replay_lsn()" } else { "0" },
            );
        // The name comes last, because it can contain anything.
        fill(&sql, values).replace("{schema}", &identifier(self.schema))
    }
}

pub(super) fn identifier(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

pub(super) fn text_literal<'t>(text: impl Into<Option<&'t str>>) -> String {
    format!("convert_from(decode({}, 'hex'), 'UTF8')", literal(text.into().map(hex::encode)))
}

/// Quotes a value that cannot contain a quote. Without quotes, a cast would bind more tightly than a number's sign.
pub(super) fn literal(value: Option<impl Display>) -> String {
    value.map_or_else(|| "NULL".to_owned(), |value| format!("'{value}'"))
}

/// Returns the values `seqs` and `times` of `{selected}`.
pub(super) fn key_arrays(rows: &[RowKey]) -> [String; 2] {
    let array = |column: fn(&RowKey) -> i64| {
        format!("'{{{}}}'", Vec::from_iter(rows.iter().map(|row| column(row).to_string())).join(","))
    };
    [array(|row| row.seq), array(|row| row.inserted_us)]
}
