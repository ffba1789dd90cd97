use super::*;

#[tokio::test]
async fn events_follow_the_commits_in_a_renamed_schema_at_serializable() -> Result<()> {
    let mut fixture = Fixture::new().await?;
    let role = format!("app_{:x}", rand::random::<u64>());
    fixture
        .run(&format!(
            "ALTER SCHEMA public RENAME TO \"Acme\"; CREATE ROLE {role}; GRANT USAGE ON SCHEMA \"Acme\" TO {role};
             GRANT INSERT ON \"Acme\".outbox_tasks TO {role}; ANALYZE \"Acme\".outbox_tasks"
        ))
        .await?;
    let begin = format!(
        "BEGIN ISOLATION LEVEL SERIALIZABLE; SET LOCAL ROLE {role}; SET LOCAL search_path = \"Acme\";"
    );
    let (mut source, mut early) = (open(&fixture.url, "Acme"), fixture.connect().await?);
    for _ in 0..10 {
        run(&mut early, &format!("{begin}{}", insert("last"))).await?;
        fixture.run(&format!("{begin}{}{}", insert("a"), insert("b"))).await?;
        assert!(take(&mut source).await?.is_empty());
        fixture.run("COMMIT").await?;
        run(&mut early, "COMMIT").await?;
        assert_eq!(take(&mut source).await?, ["a", "b", "last"]);
    }
    Ok(())
}

#[tokio::test]
async fn an_event_that_its_transaction_has_changed_keeps_its_place() -> Result<()> {
    let mut fixture = Fixture::new().await?;
    let change = "UPDATE outbox_tasks SET event_type = 'Changed' WHERE aggregate_id = 'b';";
    fixture.run(&[&insert("a"), &insert("b"), change, &insert("c")].concat()).await?;
    assert_eq!(take(&mut fixture.source).await?, ["a", "b", "c"]);
    Ok(())
}

#[tokio::test]
async fn older_rows_come_first_if_the_sequence_is_behind_them() -> Result<()> {
    let mut fixture = Fixture::new().await?;
    // Logical replication leaves the sequence at its start. A restore can load rows on both sides of it.
    for (last_seq, later) in [(1, "c"), (1000, "")] {
        for sql in ["SELECT setval('outbox_tasks_seq_seq', 999)", &insert("a"), &insert("b")] {
            fixture.run(sql).await?;
        }
        fixture.run(&format!("SELECT setval('outbox_tasks_seq_seq', {last_seq})")).await?;
        if !later.is_empty() {
            fixture.run(&insert(later)).await?;
        }
        let batches = [take(&mut fixture.source).await?, take(&mut fixture.source).await?];
        assert_eq!(batches.concat().concat(), format!("ab{later}"));
    }
    Ok(())
}

#[tokio::test]
async fn the_locks_of_the_relay_delay_no_insert_and_no_lease() -> Result<()> {
    let mut fixture = Fixture::new().await?;
    fixture.run(&insert("a")).await?;
    fixture.run(&insert("b")).await?;
    let mut frozen = fixture.connect().await?;
    let locks = "BEGIN; SELECT FROM outbox_reader FOR KEY SHARE; DELETE FROM outbox_tasks WHERE seq = 1; UPDATE outbox_tasks SET held = true";
    run(&mut frozen, locks).await?;
    assert!(fixture.source.lease("other", None, Duration::from_secs(1)).await?);
    run(&mut frozen, "UPDATE outbox_reader SET token = 1").await?;
    let reuse_seq = "SET lock_timeout = 1; SELECT setval('outbox_tasks_seq_seq', 1, false), outbox_id_for_key('default', 'k');";
    fixture.run(&[reuse_seq, &insert("c"), &insert("d")].concat()).await
}
