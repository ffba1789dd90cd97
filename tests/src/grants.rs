//! Creates PostgreSQL roles with the privileges that the manual lists.

use anyhow::{Context, Result};
use sqlx::PgConnection;

use crate::cli::{Cli, connect, sql};
use crate::postgres::shared;

const GUIDE: &str = include_str!("../../docs/databases/postgres.md");

/// Returns the GRANT statements from the PostgreSQL guide, with `role` as the grantee.
pub fn documented_grants(role: &str) -> Result<String> {
    let (_, grants) = GUIDE.split_once("```sql\nGRANT USAGE ON SCHEMA").context("no grants in the guide")?;
    let (grants, _) = grants.split_once("```").context("the SQL block in the guide is not closed")?;
    Ok(format!("GRANT USAGE ON SCHEMA{grants}").replace(" TO relay", &format!(" TO {role}")))
}

/// Returns the guide's statements for a read-only role, with `role` as the grantee.
pub fn read_only_grants(role: &str) -> Result<String> {
    let (_, grants) = GUIDE.split_once("### Read-only role").context("no read-only role in the guide")?;
    let grants =
        grants.split("```").nth(1).and_then(|block| block.strip_prefix("sql")).context("no grants")?;
    Ok(grants.replace(" readonly;", &format!(" {role};")))
}

/// Creates a migrated database and a role without privileges. Returns the owner's connection, the role's name
/// and a CLI that connects as that role.
pub async fn unprivileged_role() -> Result<(PgConnection, String, Cli)> {
    let url = shared().create_database().await?;
    Cli::new(&format!("url = \"{url}\""))?.succeeds(&["migrate", "up"])?;
    let mut db = connect(&url).await?;
    let role = format!("relay_{}", url.rsplit('/').next().unwrap_or_default());
    sql(&mut db, &format!("create role {role} login")).await?;
    let cli = Cli::new(&format!("url = \"{}\"", url.replace("postgres@", &format!("{role}@"))))?;
    Ok((db, role, cli))
}
