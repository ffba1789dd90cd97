//! Generates the SQL of an adoption. The application's own SQLite library runs the triggers, so they must work on 3.24.
//!
//! A trigger cannot run at the commit, and cannot tell where a transaction ends. A row is therefore copied when it is
//! inserted, and linked to its event in `outbox_adopted_rows`. A second trigger copies the row again after each update,
//! for as long as the inserting transaction may still be open.

use outbox_store::adoption::{
    Counts, ImportAs, Insert, MIN_UNIX_MILLIS, Mapping, TRIGGER_VERSION, fill, identifier,
};

/// The last day of the year 8999. The insert trigger lowers later times, but not when an update replaces an event, whose
/// own `seq` looks like a restore.
const MAX_AVAILABLE_AT: i64 = 221_845_305_600_000;

/// How long after a row was copied an update still replaces its event. The limit keeps the table of links small.
const LINK_LIFETIME_MILLIS: u32 = 10 * 60 * 1000;

pub(super) const NOW: &str = "CAST((julianday('now') - 2440587.5) * 86400000 AS INTEGER)";

/// The statements that adopt one table.
pub(super) struct Script<'a> {
    name: &'a str,
    /// The quoted columns of the table's primary key.
    primary_key: Vec<String>,
    /// The columns that identify a row. A table's primary key may contain NULL, unless the table has no rowid.
    pub(super) row_key: Vec<String>,
    mapping: &'a Mapping,
    /// The columns of `outbox_tasks` and their values, converted to the right types.
    columns: Vec<(&'static str, String)>,
}

impl<'a> Script<'a> {
    pub(super) fn new(
        name: &'a str,
        primary_key: Vec<String>,
        has_rowid: bool,
        mapping: &'a Mapping,
    ) -> Self {
        let row_key = if has_rowid { vec!["_rowid_".to_owned()] } else { primary_key.clone() };
        let columns =
            mapping.columns.iter().map(|(column, sql)| convert(column, &format!("({sql})"))).collect();
        Self { name, primary_key, row_key, mapping, columns }
    }

    pub(super) fn statements(&self) -> Vec<(Counts, String)> {
        let Mapping { pending, failed, options, .. } = self.mapping;
        let source = literal(self.name);
        let mut statements =
            vec![(Counts::Nothing, fill(include_str!("../sql/adoption/adoption_record_table.sql"), &[]))];
        // Marking the backlog must not fire the triggers of an earlier run.
        statements.extend(drop_triggers(self.name).map(|sql| (Counts::Nothing, sql)));
        let is_first_run =
            format!("NOT EXISTS (SELECT 1 FROM outbox_adoptions AS a WHERE a.source = {source})");
        if let Some(failed) = failed {
            statements.push((
                Counts::Failed,
                self.import(ImportAs::Failed, &format!("({failed}) AND {is_first_run}")),
            ));
        }
        if let Some(condition) = self.mapping.import_condition(&is_first_run) {
            statements.push((Counts::Pending, self.import(ImportAs::Pending, &condition)));
            statements.extend(self.retire(&condition).map(|sql| (Counts::Marked, sql)));
        }
        let pending = pending.as_deref().map_or("NULL".to_owned(), literal);
        let record =
            [("source", &*source), ("options", &literal(options)), ("pending", &pending), ("now", NOW)];
        let record = fill(include_str!("../sql/adoption/adoption_record.sql"), &record);
        statements.extend(self.triggers().into_iter().chain([record]).map(|sql| (Counts::Nothing, sql)));
        statements
    }

    /// Returns the statements that create the triggers.
    fn triggers(&self) -> Vec<String> {
        let ([insert_trigger, update_trigger], table) = (trigger_names(self.name), identifier(self.name));
        let same_key = self.row_key.iter().map(|column| format!("{column} = NEW.{column}"));
        let is_new_row = same_key.collect::<Vec<_>>().join(" AND ");
        // IS TRUE keeps SQLite from choosing an index on the status instead of the row's key.
        let is_pending = match &self.mapping.pending {
            Some(pending) => format!("{is_new_row} AND ({pending}) IS TRUE"),
            None => is_new_row.clone(),
        };
        let event = || Insert::new(ImportAs::Pending, &self.columns, NOW);
        let insert = self.insert(&event(), &is_pending);
        let mark = self.retire(&is_pending).map(|sql| sql + ";").unwrap_or_default();
        let on_insert = |statements: &str| {
            let values = [
                ("trigger", &*insert_trigger),
                ("table", &table),
                ("version", TRIGGER_VERSION),
                ("statements", statements),
            ];
            fill(include_str!("../sql/adoption/adoption_insert_trigger.sql"), &values)
        };
        let deletes = self.mapping.pending.is_some() && self.mapping.mark.is_none();
        if !self.mapping.replaces_poller() || deletes {
            return vec![on_insert(&format!("{insert};\n{mark}"))];
        }

        let (source, new_key, old_key) = (literal(self.name), self.link_key("NEW"), self.link_key("OLD"));
        let link = [("source", &*source), ("new_key", &new_key), ("mark", &mark)];
        let mark_and_activate = fill(include_str!("../sql/adoption/adoption_mark_linked.sql"), &link);
        let expired_before = format!("{NOW} - {LINK_LIFETIME_MILLIS}");
        let link =
            [&link[..], &[("expired_before", &*expired_before), ("mark_and_activate", &mark_and_activate)]]
                .concat();
        let linked_seq =
            format!("(SELECT seq FROM outbox_adopted_rows WHERE source = {source} AND row_key = {new_key})");
        let payload = self.columns.iter().find(|(name, _)| *name == "payload").map_or("NULL", |(_, sql)| sql);
        let on_update = [
            ("trigger", &*update_trigger),
            ("table", &table),
            ("old_key", &old_key),
            ("is_new_row", &is_new_row),
            ("payload", payload),
            ("linked_seq", &linked_seq),
            ("insert", &self.insert(&event().with("seq", &linked_seq), &is_new_row)),
        ];
        vec![
            fill(include_str!("../sql/adoption/adoption_links_table.sql"), &[]),
            on_insert(&fill(
                include_str!("../sql/adoption/adoption_link_new.sql"),
                &[&link[..], &[("insert", &*insert)]].concat(),
            )),
            fill(
                include_str!("../sql/adoption/adoption_update_trigger.sql"),
                &[&link[..], &on_update].concat(),
            ),
        ]
    }

    /// Returns the SQL for the `row_key` of the trigger's `OLD` or `NEW` row. The rowid alone would not do, because
    /// `VACUUM` can give it to another row.
    fn link_key(&self, row: &str) -> String {
        let others = self.primary_key.iter().filter(|column| !self.row_key.contains(column));
        let values = self.row_key.iter().chain(others).map(|column| format!("quote({row}.{column})"));
        values.collect::<Vec<_>>().join(" || ',' || ")
    }

    /// Returns the statements in a savepoint, which works both inside and outside a transaction.
    pub(super) fn text(&self) -> String {
        let statements: String = self.statements().into_iter().map(|(_, sql)| sql + ";\n\n").collect();
        format!(
            "-- Stop at the first error (sqlite3 -bail), or rows that were not copied may be marked.\n\
             SAVEPOINT outbox_adopt;\n\n{statements}RELEASE outbox_adopt;\n"
        )
    }

    /// Returns the statement that copies the existing rows that meet `condition`.
    pub(super) fn import(&self, state: ImportAs, condition: &str) -> String {
        let order = self.mapping.order_by.as_ref().map_or(&self.primary_key[..], std::slice::from_ref);
        let order = format!("ORDER BY {}", [order, &self.row_key].concat().join(", "));
        let insert = Insert::new(state, &self.columns, NOW);
        if !insert.has_id() {
            return self.insert(&insert, &format!("{condition}\n{order}"));
        }
        let values = format!("{},\n  row_number() OVER ({order}) AS outbox_position", insert.values());
        let is_repeated = "row_number() OVER (PARTITION BY lower(outbox_id) ORDER BY outbox_position) > 1";
        self.insert_with_ids(&insert, &values, condition, is_repeated) + "\nORDER BY outbox_position"
    }

    /// Returns the statement that copies `rows`, which is the text after `WHERE`. They must not share an id.
    fn insert(&self, insert: &Insert<'_>, rows: &str) -> String {
        if insert.has_id() {
            return self.insert_with_ids(insert, &insert.values(), rows, "0");
        }
        let (columns, table) = (insert.columns(), identifier(self.name));
        let values =
            [("columns", &*columns), ("values", &insert.values()), ("table", &table), ("rows", rows)];
        fill(include_str!("../sql/adoption/adoption_insert.sql"), &values)
    }

    /// `is_repeated` is the condition that an earlier one of the rows has the same id.
    fn insert_with_ids(&self, insert: &Insert<'_>, values: &str, rows: &str, is_repeated: &str) -> String {
        let id = fill(include_str!("../sql/adoption/adoption_id.sql"), &[("is_repeated", is_repeated)]);
        fill(
            include_str!("../sql/adoption/adoption_insert_with_ids.sql"),
            &[
                ("columns", &insert.columns()),
                ("aliases", &insert.aliases(&id)),
                ("values", values),
                ("table", &identifier(self.name)),
                ("rows", rows),
                ("is_same_event", &insert.is_same_event(|left, right| format!("{left} IS {right}"))),
            ],
        )
    }

    pub(super) fn retire(&self, condition: &str) -> Option<String> {
        self.mapping.retire(&identifier(self.name), condition)
    }
}

/// Converts `value` for a column of `outbox_tasks`. Returns the column to use and its value.
pub(super) fn convert(column: &'static str, value: &str) -> (&'static str, String) {
    let with = |result: &str, value: &str| format!("(SELECT {result} FROM (SELECT {value} AS v))");
    // SQLite reads a time zone offset only if it has a colon.
    let text = "CASE WHEN v GLOB '*[+-][0-9][0-9][0-9][0-9]' THEN substr(v, 1, length(v) - 2) || ':' || substr(v, -2) ELSE v END";
    let millis = format!(
        "CAST(round(CASE WHEN v = '' OR v GLOB '*[^0-9.]*' THEN (julianday({text}) - 2440587.5) * 86400000 \
         WHEN v + 0 < {MIN_UNIX_MILLIS} THEN v * 1000 ELSE v END) AS INTEGER)"
    );
    let converted = match column {
        // Some libraries store a UUID as 16 bytes or as 32 digits.
        "id" => with(
            "CASE length(v) WHEN 32 THEN lower(printf('%.8s-%.4s-%.4s-%.4s-%s', v, substr(v, 9), substr(v, 13), \
             substr(v, 17), substr(v, 21))) ELSE v END",
            &format!("CASE typeof{value} WHEN 'blob' THEN hex{value} ELSE {value} END"),
        ),
        "payload_bytes" => return ("payload", format!("CAST({value} AS BLOB)")),
        "payload" => with("CASE typeof(v) WHEN 'blob' THEN v ELSE CAST(v AS TEXT) END", value),
        "queue" => format!("coalesce(nullif(CAST({value} AS TEXT), ''), 'default')"),
        // An unreadable time is left for `outbox_tasks` to reject, because NULL would deliver the event early.
        "available_at" => with(&format!("coalesce(min({millis}, {MAX_AVAILABLE_AT}), v)"), value),
        "created_at" => with(&format!("coalesce({millis}, {NOW})"), value),
        "headers" => fill(include_str!("../sql/adoption/adoption_headers.sql"), &[("value", value)]),
        "max_retries" => value.to_owned(),
        "priority" => format!("max(-32768, min(coalesce({value}, 0), 32767))"),
        _ => format!("CAST({value} AS TEXT)"),
    };
    (column, converted)
}

/// Returns the names of the triggers on `INSERT` and on `UPDATE`.
fn trigger_names(table: &str) -> [String; 2] {
    ["adopt", "recopy"].map(|purpose| identifier(&format!("outbox_{purpose}_{table}")))
}

pub(super) fn drop_triggers(table: &str) -> [String; 2] {
    trigger_names(table).map(|trigger| format!("DROP TRIGGER IF EXISTS {trigger}"))
}

fn literal(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}
