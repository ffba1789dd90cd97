//! Generates the SQL of an adoption. This module performs no I/O.

use std::collections::BTreeMap;

use outbox_store::adoption::{Counts, ImportAs, Insert, MIN_UNIX_MILLIS, Mapping, TRIGGER_VERSION, fill};

use crate::sql::Schema;

/// The settings of every transaction that evaluates a mapping.
pub(super) const SETTINGS: &str = include_str!("../sql/adoption/adoption_settings.sql");

/// The quoted names that statements need in order to refer to a source table.
pub(super) struct Source {
    pub(super) name: String,
    /// The name without its schema.
    pub(super) alias: String,
    pub(super) primary_key: Vec<String>,
}

/// The statements that adopt one table.
pub(super) struct Script<'a> {
    schema: &'a Schema,
    pub(super) source: Source,
    mapping: &'a Mapping,
    /// The columns of `outbox_tasks` and their values, converted to the right types.
    columns: Vec<(&'static str, String)>,
}

impl<'a> Script<'a> {
    /// `types` has the type of each expression in the mapping.
    pub(super) fn new(
        schema: &'a Schema,
        source: Source,
        mapping: &'a Mapping,
        types: &BTreeMap<&str, String>,
    ) -> Self {
        let columns =
            mapping.columns.iter().map(|(column, sql)| convert(column, &format!("({sql})"), &types[column]));
        Self { schema, source, mapping, columns: columns.collect() }
    }

    /// Returns the statements to run after [`SETTINGS`].
    pub(super) fn statements(&self) -> Vec<(Counts, String)> {
        let Mapping { pending, failed, options, .. } = self.mapping;
        let (table, function) = (&self.source.name, function_name(self.schema, &self.source.name));
        let source = literal(table);
        let mut statements = vec![
            // Rows must not change state between the statements, or one that becomes a dead letter would be missed.
            (Counts::Nothing, format!("lock table {table} in exclusive mode")),
            (
                Counts::Nothing,
                block(&self.render(include_str!("../sql/adoption/adoption_record_table.sql"), &[])),
            ),
        ];
        let adoptions = self.render("{schema}.outbox_adoptions", &[]);
        let is_first_run = format!("not exists (select from {adoptions} a where a.source = {source})");
        if let Some(failed) = failed {
            statements.push((
                Counts::Failed,
                self.import(ImportAs::Failed, &format!("({failed}) and {is_first_run}")),
            ));
        }
        if let Some(condition) = self.mapping.import_condition(&is_first_run) {
            statements.push((Counts::Pending, self.import(ImportAs::Pending, &condition)));
            statements.extend(self.mapping.retire(table, &condition).map(|sql| (Counts::Marked, sql)));
        }
        let names = [("source", &*source), ("function", &literal(&function)), ("function_name", &function)];
        // Only a constraint trigger can run at the commit.
        let timing = match self.mapping.replaces_poller() {
            true => {
                [("is_deferred", "true"), ("kind", "constraint trigger"), ("timing", "initially deferred")]
            }
            false => [("is_deferred", "false"), ("kind", "trigger"), ("timing", "")],
        };
        let mapped =
            self.mapping.columns.iter().filter(|(column, _)| **column != "last_error").map(|(_, sql)| sql);
        let expressions: Vec<String> = mapped.chain(pending).map(|sql| format!("({sql})")).collect();
        let record = [
            ("expressions", &*literal(&expressions.join(", "))),
            ("options", &literal(options)),
            ("pending", &pending.as_deref().map_or("null".into(), literal)),
        ];
        let rest = [
            // Without `enable_seqscan = off`, marking a row of a small table would scan it, and SERIALIZABLE writers
            // would conflict.
            format!(
                "create or replace function {function}() returns trigger language plpgsql security definer\n  \
                 set search_path = pg_catalog, pg_temp set enable_seqscan = off\nas {}",
                dollar_quoted(&self.function_body())
            ),
            format!("revoke all on function {function}() from public"),
            block(
                &self.render(include_str!("../sql/adoption/adoption_trigger.sql"), &[names, timing].concat()),
            ),
            self.render(include_str!("../sql/adoption/adoption_record.sql"), &[&names[..], &record].concat()),
        ];
        statements.extend(rest.map(|sql| (Counts::Nothing, sql)));
        statements
    }

    /// Returns all statements as one, which is atomic even outside a transaction and restores the caller's settings.
    pub(super) fn text(&self) -> String {
        let statements = self.statements().into_iter().map(|(_, sql)| sql);
        let statements: Vec<String> =
            [SETTINGS.trim_end().to_owned()].into_iter().chain(statements).collect();
        let body = fill(
            include_str!("../sql/adoption/adoption_script.sql"),
            &[("statements", &statements.join(";\n\n"))],
        );
        format!("do {};\n", dollar_quoted(&body))
    }

    /// Returns the statement that copies the existing rows that meet `condition`.
    pub(super) fn import(&self, state: ImportAs, condition: &str) -> String {
        let order = self.mapping.order_by.as_ref().map_or(&self.source.primary_key[..], std::slice::from_ref);
        let order = format!("order by {}", [order, &["ctid".to_owned()]].concat().join(", "));
        let rows = format!("{} where {condition}", self.source.name);
        match self.mapping.columns.contains_key("id") {
            true => self.insert_with_ids(state, &rows, &order),
            false => self.insert(state, &format!("{rows}\n{order}")),
        }
    }

    /// Returns the statement that copies `rows`, which is the text after `FROM`. It fails if an id is taken.
    pub(super) fn insert(&self, state: ImportAs, rows: &str) -> String {
        let insert = Insert::new(state, &self.columns, "now()");
        self.render(
            include_str!("../sql/adoption/adoption_insert.sql"),
            &[("columns", &insert.columns()), ("values", &insert.values()), ("rows", rows)],
        )
    }

    fn insert_with_ids(&self, state: ImportAs, rows: &str, order: &str) -> String {
        let insert = Insert::new(state, &self.columns, "now()");
        // The type json has no equality operator.
        let same = |left: &str, right: &str| format!("{left}::text is not distinct from {right}::text");
        self.render(
            include_str!("../sql/adoption/adoption_insert_with_ids.sql"),
            &[
                ("columns", &insert.columns()),
                ("aliases", &insert.aliases(include_str!("../sql/adoption/adoption_id.sql").trim_end())),
                ("values", &insert.values()),
                ("order", order),
                ("rows", rows),
                ("is_same_event", &insert.is_same_event(same)),
            ],
        )
    }

    fn function_body(&self) -> String {
        let table = &self.source.name;
        let forward = if self.mapping.replaces_poller() {
            let is_new_row = "ctid = outbox_location and tableoid = tg_relid";
            let mut forward = self.copy_new_row(&format!("{table} where {is_new_row}"));
            forward.extend(self.mapping.retire(table, is_new_row).map(|sql| format!("\n{sql};")));
            let pending = self.mapping.pending.as_deref().unwrap_or("true");
            let values = [("pending", pending), ("is_new_row", is_new_row), ("forward", &forward)];
            self.render(include_str!("../sql/adoption/adoption_forward_at_commit.sql"), &values)
        } else {
            self.copy_new_row(&format!("(select new.*) as {}", self.source.alias))
        };
        let values = [("version", TRIGGER_VERSION), ("source", &literal(table)), ("forward", &forward)];
        self.render(include_str!("../sql/adoption/adoption_function.sql"), &values)
    }

    /// Returns the statements with which the trigger copies `row`, which is the text after `FROM`.
    fn copy_new_row(&self, row: &str) -> String {
        let insert = self.insert(ImportAs::Pending, row);
        if !self.mapping.columns.contains_key("id") {
            return insert + ";";
        }
        let with_ids = self.insert_with_ids(ImportAs::Pending, row, "");
        fill(
            include_str!("../sql/adoption/adoption_copy_new.sql"),
            &[("insert", &insert), ("insert_with_ids", &with_ids)],
        )
    }

    fn render(&self, template: &str, values: &[(&str, &str)]) -> String {
        let (schema, schema_literal) = (self.schema.render("{schema}"), literal(self.schema.name()));
        let common =
            [("schema", &*schema), ("schema_literal", &schema_literal), ("table", &self.source.name)];
        fill(template, &[&common, values].concat())
    }
}

/// Returns the statements that remove the adoption of `table`. Dropping the function drops the trigger too.
pub(super) fn undo(schema: &Schema, table: &str) -> [String; 2] {
    [
        format!("drop function if exists {}() cascade", function_name(schema, table)),
        schema.render("delete from {schema}.outbox_adoptions where source = ") + &literal(table),
    ]
}

/// Returns a name that is unique to the source table, and short enough whatever that table's name is.
fn function_name(schema: &Schema, table: &str) -> String {
    let fnv1a = |hash: u64, byte: u8| (hash ^ u64::from(byte)).wrapping_mul(0x0100_0000_01b3);
    let hash = table.bytes().fold(0xcbf2_9ce4_8422_2325, fnv1a);
    schema.render("{schema}.outbox_adopt_") + &format!("{hash:016x}")
}

/// Converts `value`, whose type is `from`, for a column of `outbox_tasks`. Returns the column to use and its value.
pub(super) fn convert(column: &'static str, value: &str, from: &str) -> (&'static str, String) {
    let time = || match from {
        // The session's time zone differs between writers, so it must not matter.
        "timestamp without time zone" => format!("{value} at time zone 'UTC'"),
        "smallint" | "integer" | "bigint" | "numeric" | "real" | "double precision" => {
            format!("to_timestamp({value} / case when {value} < {MIN_UNIX_MILLIS} then 1.0 else 1000.0 end)")
        }
        _ => format!("{value}::timestamptz"),
    };
    match (column, from) {
        ("payload", "json" | "jsonb") => (column, format!("{value}::json")),
        ("headers", _) => {
            (column, fill(include_str!("../sql/adoption/adoption_headers.sql"), &[("value", value)]))
        }
        ("payload" | "payload_bytes", "bytea") => ("payload_bytes", value.to_owned()),
        ("payload" | "payload_bytes", _) => ("payload_bytes", format!("convert_to({value}::text, 'UTF8')")),
        ("id", _) => (column, format!("{value}::uuid")),
        ("queue", _) => (column, format!("coalesce({value}::text, 'default')")),
        ("available_at", _) => (column, time()),
        ("created_at", _) => (column, format!("coalesce({}, now())", time())),
        ("max_retries", _) => (column, format!("{value}::int")),
        ("priority", _) => (column, format!("greatest(-32768, least(coalesce({value}, 0), 32767))")),
        _ => (column, format!("{value}::text")),
    }
}

/// Quotes text so that the result does not depend on `standard_conforming_strings`.
fn literal(text: &str) -> String {
    let prefix = if text.contains('\\') { "E" } else { "" };
    format!("{prefix}'{}'", text.replace('\\', "\\\\").replace('\'', "''"))
}

fn block(statements: &str) -> String {
    format!("do {}", dollar_quoted(&format!("begin\n{statements}\nend")))
}

fn dollar_quoted(body: &str) -> String {
    let mut tag = "$adopt$".to_owned();
    while body.contains(&tag) {
        tag.insert(1, '_');
    }
    format!("{tag}\n{body}\n{tag}")
}
