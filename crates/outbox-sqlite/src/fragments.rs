//! Fills in the conditions that several statements share.

/// Returns `sql` with its `{hold_end}` and `{is_of_tenant}` replaced.
pub(crate) fn with_fragments(sql: &str) -> String {
    sql.replace("{hold_end}", include_str!("sql/actions/hold_end.sql"))
        .replace("{is_of_tenant}", include_str!("sql/sources/is_of_tenant.sql"))
}
