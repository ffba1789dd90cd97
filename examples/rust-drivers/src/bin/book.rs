//! Runs one job as a command of `outbox work`, and acks it in the transaction of its update.

// docs: begin
use std::{env, io};

use anyhow::{Result, ensure};
use sqlx::{Connection, PgConnection};

#[derive(serde::Deserialize)]
struct Book {
    account: i64,
    cents: i64,
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> Result<()> {
    let job_type = env::var("JOB_TYPE")?;
    ensure!(job_type == "book", "unknown job type: {job_type}");
    let job: Book = serde_json::from_reader(io::stdin())?;

    let mut connection = PgConnection::connect(&env::var("DATABASE_URL")?).await?;
    let mut tx = connection.begin().await?;
    let update = sqlx::query("UPDATE balances SET cents = cents - $1 WHERE account = $2");
    update.bind(job.cents).bind(job.account).execute(&mut *tx).await?;
    sqlx::query("SELECT outbox_ack($1)").bind(env::var("JOB_TOKEN")?).execute(&mut *tx).await?;
    Ok(tx.commit().await?)
}
// docs: end
