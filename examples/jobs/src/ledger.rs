//! Accepts payments, and books them in the background.

use outbox_schema::{NewEvent, enqueue};
use outbox_worker::{Job, JobArgs, JobError};
use serde::{Deserialize, Serialize};

use crate::database::{Pool, with_transaction};

#[derive(Serialize, Deserialize)]
pub(crate) struct Book {
    account: String,
    cents: i64,
}

impl JobArgs for Book {
    const TYPE: &str = "book";
    const QUEUE: &str = "ledger";
}

#[derive(Serialize, Deserialize)]
pub(crate) struct SendReceipt {
    account: String,
    balance: i64,
}

impl JobArgs for SendReceipt {
    const TYPE: &str = "send-receipt";
    const QUEUE: &str = "mail";
}

/// Stores a payment and its job in one transaction, so that neither exists without the other.
pub(crate) async fn pay(pool: &Pool, account: &str, cents: i64) -> anyhow::Result<()> {
    // The key makes the jobs of one account run one at a time, in order.
    let job = NewEvent::job(&Book { account: account.to_owned(), cents })?.aggregate("Account", account);
    with_transaction!(pool, |tx| {
        sqlx::query("INSERT INTO payments VALUES ($1, $2)")
            .bind(account)
            .bind(cents)
            .execute(&mut *tx)
            .await?;
        enqueue(&mut tx, job).await?;
        Ok(tx.commit().await?)
    })
}

/// Updates the balance and enqueues a receipt. Both commit with the ack, so they happen exactly once.
pub(crate) async fn book(job: Job<Book>, pool: Pool) -> Result<(), JobError> {
    const ADD: &str = "INSERT INTO balances VALUES ($1, $2)
        ON CONFLICT (account) DO UPDATE SET cents = balances.cents + excluded.cents RETURNING cents";
    let Book { account, cents } = &job.args;
    with_transaction!(pool, |tx| {
        let balance: i64 = sqlx::query_scalar(ADD).bind(account).bind(cents).fetch_one(&mut *tx).await?;
        if balance < 0 {
            return Err(JobError::permanent("insufficient funds"));
        }
        enqueue(&mut tx, NewEvent::job(&SendReceipt { account: account.clone(), balance })?).await?;
        job.ack(&mut tx).await?;
        Ok(tx.commit().await?)
    })
}

/// Stands in for sending an email. An effect outside the database may be repeated after a crash.
#[allow(clippy::print_stdout, clippy::unused_async, reason = "printing replaces a call to a mail service")]
pub(crate) async fn send_receipt(job: Job<SendReceipt>, _: Pool) -> Result<(), JobError> {
    println!("To {}: your balance is {} cents", job.args.account, job.args.balance);
    Ok(())
}
