//! Generates the files that follow from the list of migrations.
//!
//! A test fails if its file is stale. To rewrite the files, run `UPDATE_EXPECT=1 scripts/test reference`.

use expect_test::expect_file;
use outbox_tests::postgres::shared;

use super::Database;
use crate::migrations::list::{Change, MIGRATIONS, Migration, TABLES, WEBHOOK_RELATIONS};

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../..");

/// The maximum length of the text in one line of a SQL string.
const MAX_LITERAL_WIDTH: usize = 120;

const TABLES_HEADER: &str = "# PostgreSQL tables and indexes

<!-- Generated. To update this page, run: UPDATE_EXPECT=1 scripts/test reference -->

These are the tables and indexes after all migrations. To create them, run `outbox migrate up`. The
[schema reference](../docs/reference/schema.md) describes the columns that applications may use.
";

#[tokio::test]
async fn the_page_of_tables_is_up_to_date() {
    let mut database = Database::with(shared(), MIGRATIONS).await;
    let tables: Vec<(String, String)> =
        sqlx::query_as(include_str!("tables.sql")).fetch_all(&mut database.connection).await.unwrap();
    let mut page = TABLES_HEADER.to_owned();
    page.extend(tables.iter().map(|(name, sql)| format!("\n## {name}\n\n```sql\n{sql}\n```\n")));
    expect_file![format!("{ROOT}/migrations/postgres-tables.md")].assert_eq(&page);
}

/// Only the lists in the script are generated. The code around them is edited in place.
#[test]
fn the_lists_in_the_clients_script_are_up_to_date() {
    let path = format!("{ROOT}/clients/migrations/postgres.sql");
    let mut script = std::fs::read_to_string(&path).unwrap();
    for (before, list, after) in [
        ("v_tables text := ", literal(TABLES), ";"),
        ("v_webhook_relations text := ", literal(WEBHOOK_RELATIONS), ";"),
        ("null::text)\n", MIGRATIONS.iter().map(row).collect(), "  ) m ("),
    ] {
        let start = script.find(before).expect(before) + before.len();
        let end = start + script[start..].find(after).expect(after);
        script.replace_range(start..end, &list);
    }
    expect_file![path].assert_eq(&script);

    for Migration { name, change, .. } in MIGRATIONS {
        if let Change::ConcurrentIndex(index) = change {
            let path = format!("{ROOT}/clients/migrations/{name}.sql");
            expect_file![path].assert_eq(&index.in_transaction_sql());
        }
    }
}

/// Returns a migration's row. It must be one line, because the clients leave out migrations line by line.
fn row(Migration { version, name, breaking, change }: &Migration) -> String {
    let include = |directory: &str| format!("$outbox_sql${{include {directory}/{name}.sql}}$outbox_sql$");
    let sql = match change {
        Change::Sql { .. } => include("migrations/postgres"),
        Change::ConcurrentIndex(_) => include("clients/migrations"),
        Change::Functions => "null".to_owned(),
    };
    let locks = change.locks();
    let locks = if locks == TABLES { "v_tables".to_owned() } else { format!("'{}'", locks.join(" ")) };
    format!("    , ({version}, '{name}', {breaking}, {locks}, {sql})\n")
}

/// Returns the names as one SQL string, which may continue over several lines.
fn literal(names: &[&str]) -> String {
    let mut lines: Vec<String> = Vec::new();
    for name in names {
        match lines.last_mut() {
            Some(line) if line.len() + name.len() < MAX_LITERAL_WIDTH => line.extend([" ", *name]),
            _ => lines.push((*name).to_owned()),
        }
    }
    format!("'{}'", lines.join(" '\n    '"))
}
