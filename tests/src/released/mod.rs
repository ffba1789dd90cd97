//! Restores the databases that the releases saved in `tests/released/`.

pub mod sources;

use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Result;
use rusqlite::config::DbConfig;
use tempfile::TempDir;

use crate::fixture::{Database, Engine};
use crate::postgres::{psql, shared};

/// The folders of the saved databases, oldest first.
pub const RELEASES: [&str; 8] =
    ["b04bd5a", "43ef3df", "722e7b8", "5e9f2d13", "d180041f", "c840a1a1", "477eae71", "df1cebfa"];

/// At this age of a database, the leases of its events and jobs have not expired yet.
pub const LEASES_HELD: Duration = Duration::from_mins(1);
/// At this age, all leases have expired and all retries are due, but retention deletes nothing.
pub const LEASES_EXPIRED: Duration = Duration::from_hours(2);

/// Returns the index of `release` in [`RELEASES`].
pub fn position(release: &str) -> usize {
    RELEASES.iter().take_while(|other| **other != release).count()
}

/// Returns `first` and every later release.
pub fn releases_since(first: &str) -> impl Iterator<Item = &'static str> + use<> {
    RELEASES.into_iter().skip(position(first))
}

/// Returns the path of a file in a folder of `tests/released/`.
pub fn released(folder: &str, file: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("released").join(folder).join(file)
}

/// Copies the database saved from `release` and returns the copy's URL. The copy is not upgraded. A SQLite
/// file is placed in `directory`.
pub async fn restore(release: &str, engine: Engine, directory: &Path) -> Result<String> {
    if engine == Engine::Sqlite {
        let file = directory.join("released.db");
        std::fs::copy(released(release, "sqlite.db"), &file)?;
        return Ok(format!("sqlite://{}", file.display()));
    }
    let url = shared().create_database().await?;
    psql(&url, &std::fs::read_to_string(released(release, "postgres.sql"))?)?;
    Ok(url)
}

/// Works like [`restore`], but the copy was last written `age` ago.
pub async fn restore_with_age(
    release: &str,
    engine: Engine,
    directory: &TempDir,
    age: Duration,
) -> Result<String> {
    let url = restore(release, engine, directory.path()).await?;
    let mut database = Database::connect(engine, &url).await?;
    let saved_at = last_change(&mut database, engine).await?;
    set_age(engine, &url, age)?;
    if position(release) >= position("5e9f2d13") {
        let shift = last_change(&mut database, engine).await? - saved_at;
        shift_schedule_states(&mut database, engine, shift).await?;
    }
    Ok(url)
}

/// Shifts all timestamps by the same amount, so that the last change to an event is `age` ago. The tests
/// therefore do not depend on today's date. Triggers are off, because they would see a manual change.
/// A time from the year 9000 onwards identifies an endpoint's line, so it stays as it is.
fn set_age(engine: Engine, url: &str, age: Duration) -> Result<()> {
    let seconds = age.as_secs();
    if engine == Engine::Postgres {
        let script = format!(
            "SET session_replication_role = replica;
             SELECT format('UPDATE %I SET %I = %2$I + make_interval(secs => %s) WHERE %2$I < ''9000-01-01 UTC''',
                           table_name, column_name,
                           (SELECT extract(epoch FROM now() - max(updated_at)) - {seconds} FROM outbox_tasks))
             FROM information_schema.columns JOIN pg_tables ON (schemaname, tablename) = (table_schema, table_name)
             WHERE table_schema = 'public' AND udt_name = 'timestamptz' \\gexec"
        );
        return psql(url, &script);
    }
    let mut connection = rusqlite::Connection::open(url.trim_start_matches("sqlite://"))?;
    connection.set_db_config(DbConfig::SQLITE_DBCONFIG_ENABLE_TRIGGER, false)?;
    // SQLite has no timestamp type, but no other number is in the range of Unix times in milliseconds.
    let updates = format!(
        "SELECT group_concat(format('UPDATE %s SET %s = %s + %d WHERE %s BETWEEN 1e12 AND 1e13',
                                    tables.name, columns.name, columns.name, shift, columns.name), ';')
         FROM sqlite_schema AS tables, pragma_table_info(tables.name) AS columns,
              (SELECT (unixepoch() - {seconds}) * 1000 - max(updated_at) AS shift FROM outbox_tasks)
         WHERE tables.type = 'table' AND columns.type IN ('INTEGER', 'REAL')"
    );
    let transaction = connection.transaction()?;
    transaction.execute_batch(&transaction.query_row(&updates, [], |row| row.get::<_, String>(0))?)?;
    Ok(transaction.commit()?)
}

/// Returns the Unix time of the last change to an event.
async fn last_change(database: &mut Database, engine: Engine) -> Result<i64> {
    let seconds = match engine {
        Engine::Postgres => "CAST(extract(epoch FROM max(updated_at)) AS BIGINT)",
        Engine::Sqlite => "max(updated_at) / 1000",
    };
    database.number(&format!("SELECT {seconds} FROM outbox_tasks")).await
}

/// Shifts the times in the JSON column `outbox_schedules.state`, which [`set_age`] does not recognize.
async fn shift_schedule_states(database: &mut Database, engine: Engine, seconds: i64) -> Result<()> {
    for key in ["in_force_since", "last_enqueued", "last_skipped", "skipping_since"] {
        let (time, shifted) = match engine {
            Engine::Postgres => {
                let time = format!("(state::jsonb ->> '{key}')::timestamptz");
                let shifted = format!("to_jsonb({time} + make_interval(secs => {seconds}))");
                (time, format!("jsonb_set(state::jsonb, '{{{key}}}', {shifted})::text"))
            }
            Engine::Sqlite => {
                let time = format!("state ->> '{key}'");
                let shifted = format!("strftime('%Y-%m-%dT%H:%M:%fZ', {time}, '{seconds} seconds')");
                (time, format!("json_set(state, '$.{key}', {shifted})"))
            }
        };
        database
            .execute(&format!("UPDATE outbox_schedules SET state = {shifted} WHERE {time} IS NOT NULL"))
            .await?;
    }
    Ok(())
}
