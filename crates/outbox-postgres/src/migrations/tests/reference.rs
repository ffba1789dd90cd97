//! Generates the files that follow from the list of migrations.
//!
//! A test fails if its file is stale. To rewrite the files, run `UPDATE_EXPECT=1 scripts/test reference`.

use expect_test::expect_file;
use outbox_tests::postgres::shared;

use super::Database;
use crate::migrations::list::{Change, MIGRATIONS, Migration};
use crate::migrations::portable_script;

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../..");

const TABLES_HEADER: &str = "# PostgreSQL tables and indexes

<!-- Generated. To update this page, run: UPDATE_EXPECT=1 scripts/test reference -->

These are the tables and indexes after all migrations. To create them, run `outbox migrate up`. The
[schema reference](../docs/reference/schema.md) describes the columns that applications may use.
";

#[tokio::test]
async fn the_page_of_tables_is_up_to_date() {
    let mut database = Database::with(shared(), &MIGRATIONS).await;
    let tables: Vec<(String, String)> =
        sqlx::query_as(include_str!("tables.sql")).fetch_all(&mut database.connection).await.unwrap();
    let mut page = TABLES_HEADER.to_owned();
    page.extend(tables.iter().map(|(name, sql)| format!("\n## {name}\n\n```sql\n{sql}\n```\n")));
    expect_file![format!("{ROOT}/migrations/postgres-tables.md")].assert_eq(&page);
}

#[test]
fn the_clients_script_is_up_to_date() {
    let script = portable_script::statement(&Vec::from_iter(MIGRATIONS.iter()), false, |path, _| {
        format!("{{include {path}}}")
    });
    expect_file![format!("{ROOT}/clients/migrations/postgres.sql")].assert_eq(&script);

    for Migration { name, change, .. } in MIGRATIONS.iter() {
        if let Change::ConcurrentIndex(index) = change {
            let path = format!("{ROOT}/clients/migrations/{name}.sql");
            expect_file![path].assert_eq(&index.in_transaction_sql());
        }
    }
}
