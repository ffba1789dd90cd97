//! Builds and examines the small pieces of SQL in a mapping.

use outbox_store::adoption::{SourceTable, identifier};

pub(super) fn literal(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}

/// Returns the condition that `column`, which is SQL, has one of the values.
pub(super) fn is_in<'a>(column: &str, values: impl IntoIterator<Item = &'a str>) -> String {
    match &values.into_iter().map(literal).collect::<Vec<_>>()[..] {
        [] => "false".to_owned(),
        [value] => format!("{column} = {value}"),
        values => format!("{column} in ({})", values.join(", ")),
    }
}

/// Returns the SQL for a column whose name is not a reserved word. It has quotes only if it needs them.
pub(super) fn column_sql(name: &str) -> String {
    let is_plain = name.bytes().all(|byte| byte.is_ascii_lowercase() || byte == b'_');
    if is_plain { name.to_owned() } else { identifier(name) }
}

/// Returns a name or value in lower case and without separators, so that `runAt` equals `run_at`.
pub(super) fn normalized(name: &str) -> String {
    name.to_lowercase().replace(['_', '-', ' '], "")
}

/// Returns the name of the table's column if `sql` is just that column.
pub(super) fn as_column<'t>(table: &'t SourceTable, sql: &str) -> Option<&'t str> {
    let name = match sql.trim().strip_prefix('"').and_then(|name| name.strip_suffix('"')) {
        Some(quoted) if !table.is_sqlite => quoted.to_owned(),
        quoted => quoted.unwrap_or(sql.trim()).to_lowercase(),
    };
    table.columns.get_key_value(&name).map(|(name, _)| name.as_str())
}

/// Returns whether `sql` contains the name of a column as a whole word.
pub(super) fn mentions(sql: &str, column: &str) -> bool {
    sql.split(|c: char| !c.is_alphanumeric() && c != '_').any(|word| word.eq_ignore_ascii_case(column))
}

/// Returns the text of the first string literal in `sql`, such as a column's default.
pub(super) fn first_literal(sql: &str) -> Option<&str> {
    sql.split('\'').nth(1)
}
