//! Tests calls in a transaction that SQLite has rolled back after an error.

use super::client::{Database, LIBRARIES};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn nothing_is_recorded_after_sqlite_has_rolled_back() {
    for db in Database::all().await.into_iter().filter(|db| !db.is_postgres()) {
        for library in LIBRARIES {
            let mut client = db.connect(library).await;
            client.migrate_guard().await.unwrap();
            client.begin(db.begin()).await.unwrap();
            client.execute("INSERT OR ROLLBACK INTO effects VALUES (NULL)").await.unwrap_err();
            for error in [
                client.once("e").await.unwrap_err(),
                client.first_of(&["e".to_owned()]).await.unwrap_err(),
                client.advance("1", 1).await.unwrap_err(),
            ] {
                let expected = "tx: the database has already rolled back this transaction; begin a new one";
                assert_eq!(error.to_string(), expected, "{library:?}");
            }
        }
        let rows = "SELECT (SELECT count(*) FROM processed_events) + (SELECT count(*) FROM billing_seqs)";
        assert_eq!(db.connect(LIBRARIES[0]).await.number(rows).await, 0);
    }
}
