//! Tests the warning for a call outside a transaction. It is logged once per process, so each case needs its own process.

use std::process::Command;

use sqlx::Connection;

use super::client::{Client, Database, LIBRARIES};

const TEST: &str = "processed::autocommit::only_the_first_call_outside_a_transaction_logs_a_warning";
/// Makes the test run one case, given as `FUNCTION LIBRARY URL`.
const CASE_VARIABLE: &str = "OUTBOX_TEST_AUTOCOMMIT_CASE";
const SEPARATOR: &str = "all transactions have ended";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_the_first_call_outside_a_transaction_logs_a_warning() {
    if let Ok(case) = std::env::var(CASE_VARIABLE) {
        return run_case(&case).await;
    }
    for db in Database::all().await {
        for library in 0..LIBRARIES.len() {
            for function in ["once", "first_of", "advance"] {
                let case = format!("{function} {library} {}", db.url());
                let mut command = Command::new(std::env::current_exe().unwrap());
                let output = command
                    .args([TEST, "--exact", "--nocapture"])
                    .env(CASE_VARIABLE, &case)
                    .output()
                    .unwrap();
                let log = String::from_utf8_lossy(&output.stderr);
                assert!(output.status.success(), "{case}: {log}");
                let warnings: Vec<_> =
                    log.split(SEPARATOR).map(|part| part.matches("outside a transaction").count()).collect();
                assert_eq!(warnings, [0, 1], "{case}: {log}");
            }
        }
    }
}

async fn run_case(case: &str) {
    tracing_subscriber::fmt().with_writer(std::io::stderr).init();
    let words: Vec<&str> = case.splitn(3, ' ').collect();
    let mut client = Client::connect(words[2], LIBRARIES[words[1].parse::<usize>().unwrap()]).await;
    client.migrate_guard().await.unwrap();
    let is_new = async |client: &mut Client| match words[0] {
        "once" => client.once(case).await.unwrap().is_first(),
        "first_of" => client.first_of(&[case.to_owned()]).await.unwrap()[0].is_first(),
        _ => client.advance(case, 1).await.unwrap().is_in_order(),
    };

    // The check must not delay a pipelined statement until its transaction has ended.
    if let Client::TokioPostgres(client) = &client {
        let once = processed_events::tokio_postgres::once(client, case);
        let (begun, outcome, ended) = futures_util::future::join3(
            client.batch_execute("BEGIN"),
            once,
            client.batch_execute("ROLLBACK"),
        )
        .await;
        assert!(begun.and(ended).is_ok() && outcome.unwrap().is_first());
    }
    client.execute("BEGIN").await.unwrap();
    assert!(is_new(&mut client).await);
    client.execute("ROLLBACK").await.unwrap();
    let in_driver_transaction = match &mut client {
        Client::SqlxPostgres(connection) => {
            processed_events::once(&mut connection.begin().await.unwrap(), case).await
        }
        Client::SqlxSqlite(connection) => {
            processed_events::once(&mut connection.begin().await.unwrap(), case).await
        }
        Client::TokioPostgres(client) => {
            processed_events::tokio_postgres::once(&client.transaction().await.unwrap(), case).await
        }
        Client::Rusqlite(connection) => {
            processed_events::rusqlite::once(&connection.transaction().unwrap(), case)
        }
    };
    assert!(in_driver_transaction.unwrap().is_first());
    // sqlx rolls back a dropped transaction before the next statement.
    client.execute("SELECT 1").await.unwrap();

    tracing::info!("{SEPARATOR}");
    assert!(is_new(&mut client).await);
    assert!(!is_new(&mut client).await);
}
