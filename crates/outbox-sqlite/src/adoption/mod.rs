//! Adopts an application's table. Each function runs inside the caller's transaction.

mod script;

use outbox_store::Event;
use outbox_store::adoption::{
    Adoption, ImportAs, Imported, Mapping, SourceTable, TRIGGER_VERSION, TextRow, identifier, in_option,
    select_as_text, still_pending,
};
use rusqlite::config::DbConfig;
use rusqlite::{Connection, ErrorCode};

use self::script::{NOW, Script, convert, drop_triggers};
use crate::error::Error;
use crate::rows::{self, query_all};

pub(crate) fn source_table(conn: &Connection, name: &str) -> Result<SourceTable, Error> {
    let unquoted = name.strip_prefix('"').and_then(|name| name.strip_suffix('"')).unwrap_or(name);
    match tables(conn, Some(unquoted))?.pop() {
        None => Err(Error::unfit("the table does not exist in this database file")),
        Some((name, _)) if name == "outbox_tasks" => Err(Error::unfit("it is the relay's own table")),
        Some((_, false)) => Err(Error::unfit("it is not a regular table")),
        Some((name, true)) => describe(conn, name),
    }
}

pub(crate) fn candidate_tables(conn: &Connection) -> Result<Vec<SourceTable>, Error> {
    let names = tables(conn, None)?.into_iter().map(|(name, _)| name);
    names.filter(|name| name != "outbox_tasks").map(|name| describe(conn, name)).collect()
}

/// Returns the name of each table, and whether it is a regular one.
fn tables(conn: &Connection, name: Option<&str>) -> Result<Vec<(String, bool)>, Error> {
    query_all(conn, include_str!("../sql/adoption/adoption_tables.sql"), [name], |row| Ok(row.try_into()?))
}

fn describe(conn: &Connection, name: String) -> Result<SourceTable, Error> {
    let sql = "SELECT lower(name), lower(type), dflt_value FROM pragma_table_xinfo(?1)";
    let columns = query_all(conn, sql, [&name], |row| Ok(row.try_into()?))?;
    let (has_rowid, checks) = definition(conn, &name)?;
    let names = |sql| query_all(conn, sql, [&name], |row| Ok(row.get::<_, String>(0)?));
    let mut table = SourceTable::new(name.clone(), columns);
    table.is_sqlite = true;
    table.not_null.extend(names(r#"SELECT lower(name) FROM pragma_table_xinfo(?1) WHERE "notnull""#)?);
    table.unique.extend(names(include_str!("../sql/adoption/adoption_unique_columns.sql"))?);
    table.partial_unique_indexes =
        names(r#"SELECT name FROM pragma_index_list(?1) WHERE "unique" AND partial ORDER BY name"#)?;
    (table.checks, table.insertion_order) = (checks, has_rowid.then(|| "_rowid_".to_owned()));
    Ok(table)
}

/// Returns whether the table has a rowid, and its `CHECK` constraints.
fn definition(conn: &Connection, table: &str) -> Result<(bool, String), Error> {
    Ok(conn.query_row(include_str!("../sql/adoption/adoption_table.sql"), [table], |row| row.try_into())?)
}

fn script<'a>(conn: &Connection, table: &'a str, mapping: &'a Mapping) -> Result<Script<'a>, Error> {
    let sql = "SELECT name FROM pragma_table_xinfo(?1) WHERE pk > 0 ORDER BY pk";
    let primary_key = query_all(conn, sql, [table], |row| Ok(identifier(&row.get::<_, String>(0)?)))?;
    Ok(Script::new(table, primary_key, definition(conn, table)?.0, mapping))
}

pub(crate) fn text(conn: &Connection, table: &str, mapping: &Mapping) -> Result<String, Error> {
    Ok(script(conn, table, mapping)?.text())
}

/// Compiles the mapping, and returns a condition that selects one row to try it on.
pub(crate) fn find_sample(
    conn: &Connection,
    table: &str,
    mapping: &Mapping,
) -> Result<Option<String>, Error> {
    // SQLite would otherwise take a misspelled column name in double quotes for a string.
    let allowed_strings = conn.db_config(DbConfig::SQLITE_DBCONFIG_DQS_DML)?;
    conn.set_db_config(DbConfig::SQLITE_DBCONFIG_DQS_DML, false)?;
    let compiled = compile(conn, table, mapping);
    conn.set_db_config(DbConfig::SQLITE_DBCONFIG_DQS_DML, allowed_strings)?;
    compiled?;
    let found = mapping.sample_conditions().map(|condition| find_rows(conn, table, mapping, &condition, 1));
    found.filter_map(Result::transpose).next().transpose()
}

/// Returns a condition that selects, by their keys, the last `limit` rows that meet `condition`.
pub(crate) fn find_rows(
    conn: &Connection,
    table: &str,
    mapping: &Mapping,
    condition: &str,
    limit: usize,
) -> Result<Option<String>, Error> {
    let key = script(conn, table, mapping)?.row_key;
    let quoted_key: Vec<String> = key.iter().map(|column| format!("quote({column})")).collect();
    let clauses = format!("WHERE {condition}\nORDER BY {} DESC LIMIT {limit}", key.join(" DESC, "));
    let found = query_texts(
        conn,
        &select_as_text(&identifier(table), &[&quoted_key.join(" || ', ' || ")], &clauses),
    )?;
    let values: Vec<String> = found.into_iter().flatten().flatten().collect();
    Ok((!values.is_empty()).then(|| format!("({}) IN (VALUES ({}))", key.join(", "), values.join("), ("))))
}

fn compile(conn: &Connection, table: &str, mapping: &Mapping) -> Result<(), Error> {
    let columns =
        mapping.columns.iter().map(|(column, sql)| (format!("--map {column}"), format!("WHERE ({sql})")));
    let conditions = mapping.conditions().map(|(option, sql)| (option.to_owned(), format!("WHERE ({sql})")));
    let order =
        mapping.order_by.iter().map(|sql| ("--order-by".to_owned(), format!("ORDER BY {sql}\nLIMIT 0")));
    for (option, clause) in columns.chain(conditions).chain(order) {
        let statement = conn.prepare(&format!("SELECT 1 FROM {} {clause}", identifier(table)));
        statement.map_err(|error| in_option(&option)(mapping_error(error).0))?;
    }
    Ok(())
}

/// Forwards the row that meets `is_sample`, and rolls that back. An error leaves the rollback to the caller.
pub(crate) fn try_sample(
    conn: &Connection,
    table: &str,
    mapping: &Mapping,
    is_sample: &str,
) -> Result<(), Error> {
    let script = script(conn, table, mapping)?;
    conn.execute_batch("SAVEPOINT sample")?;
    conn.execute(&script.import(ImportAs::Pending, is_sample), []).map_err(mapping_error)?;
    if let (Some(pending), Some(retire)) = (&mapping.pending, script.retire(is_sample)) {
        let retired = conn.execute(&retire, []);
        retired.map_err(|error| in_option(mapping.retire_option())(mapping_error(error).0))?;
        if count_rows(conn, table, &format!("{is_sample} AND ({pending})"))? > 0 {
            return Err(still_pending().into());
        }
    }
    Ok(conn.execute_batch("ROLLBACK TO sample")?)
}

/// Copies the rows that meet `is_sample`, reads their events, and rolls back. An error leaves the rollback to the caller.
pub(crate) fn sample_events(
    conn: &Connection,
    table: &str,
    mapping: &Mapping,
    is_sample: &str,
) -> Result<Vec<(String, Event)>, Error> {
    let import = script(conn, table, mapping)?.import(ImportAs::Pending, is_sample);
    conn.execute_batch("SAVEPOINT sample")?;
    let count = conn.execute(&import, []).map_err(mapping_error)?;
    let sql = "SELECT seq, queue FROM outbox_tasks ORDER BY seq DESC LIMIT ?1";
    let mut events = Vec::new();
    for (seq, queue) in query_all(conn, sql, [count], |row| Ok((row.get(0)?, rows::text(row, 1)?)))? {
        let found = query_all(conn, include_str!("../sql/claim/event.sql"), [seq], |row| {
            rows::event(row, seq, false)
        })?;
        events.extend(found.into_iter().map(|event| (queue.clone(), event)));
    }
    conn.execute_batch("ROLLBACK TO sample")?;
    Ok(events)
}

pub(crate) fn query_texts(conn: &Connection, sql: &str) -> Result<Vec<TextRow>, Error> {
    let mut statement = conn.prepare(sql).map_err(mapping_error)?;
    let columns = statement.column_count();
    let (mut found, mut texts) = (statement.query([])?, Vec::new());
    while let Some(row) = found.next().map_err(mapping_error)? {
        texts.push((0..columns).map(|index| rows::optional_text(row, index)).collect::<Result<_, _>>()?);
    }
    Ok(texts)
}

pub(crate) fn is_future(column: &str) -> String {
    // Text that is not a time stays text, which SQLite sorts after all numbers.
    format!("{} BETWEEN {NOW} + 1 AND {}", convert("available_at", &identifier(column)).1, rows::INFINITY)
}

pub(crate) fn count_rows(conn: &Connection, table: &str, condition: &str) -> Result<u64, Error> {
    let sql = format!("SELECT count(*) FROM {} WHERE ({condition})", identifier(table));
    conn.query_row(&sql, [], |row| row.get(0)).map_err(mapping_error)
}

pub(crate) fn adopt(conn: &Connection, table: &str, mapping: &Mapping) -> Result<Imported, Error> {
    let mut imported = Imported::default();
    for (counts, sql) in script(conn, table, mapping)?.statements() {
        imported.record(counts, conn.execute(&sql, []).map_err(mapping_error)? as u64);
    }
    Ok(imported)
}

pub(crate) fn undo(conn: &Connection, table: &str) -> Result<(), Error> {
    conn.execute_batch(&drop_triggers(table).join(";"))?;
    conn.execute("DELETE FROM outbox_adoptions WHERE source = ?1", [table])?;
    Ok(())
}

pub(crate) fn list(conn: &Connection) -> Result<Vec<Adoption>, Error> {
    if tables(conn, Some("outbox_adoptions"))?.is_empty() {
        return Ok(Vec::new());
    }
    query_all(conn, include_str!("../sql/adoption/adoptions.sql"), [TRIGGER_VERSION], |row| {
        let mut adoption = Adoption::new(row.try_into()?);
        adoption.is_outdated = row.get(6)?;
        Ok(adoption)
    })
}

/// Converts an error in the operator's SQL, and leaves out the generated statement.
fn mapping_error(error: rusqlite::Error) -> Error {
    match (error.sqlite_error_code(), error) {
        (_, rusqlite::Error::SqlInputError { msg, .. }) => Error::unfit(msg),
        (None | Some(ErrorCode::Unknown | ErrorCode::ConstraintViolation), error) => {
            Error::unfit(error.to_string())
        }
        (_, error) => error.into(),
    }
}
