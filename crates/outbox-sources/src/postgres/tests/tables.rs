use super::super::schema::SCRIPT;
use super::*;
use crate::Catalog;

#[tokio::test]
async fn a_table_that_would_lose_or_reorder_events_is_refused() -> Result<()> {
    let role = format!("owner_{:x}", rand::random::<u64>());
    let hide_from_trigger = format!(
        "CREATE ROLE {role}; ALTER FUNCTION outbox_commit_order OWNER TO {role}; ALTER TABLE outbox_tasks ENABLE ROW LEVEL SECURITY"
    );
    let partition = "ALTER TABLE outbox_tasks RENAME TO old; CREATE TABLE outbox_tasks (LIKE old) PARTITION BY RANGE (seq)";
    let mut fixture = Fixture::new().await?;
    for (harm, expected) in [
        ("ALTER TABLE outbox_tasks SET UNLOGGED", "unlogged"),
        (partition, "partitioned"),
        ("ALTER TABLE outbox_tasks DROP CONSTRAINT outbox_tasks_pkey", "lacks a valid index"),
        ("DROP INDEX outbox_new", "lacks a valid index"),
        (
            "UPDATE pg_index SET indisvalid = false WHERE indexrelid = 'outbox_marked'::regclass",
            "lacks a valid index",
        ),
        ("ALTER TABLE outbox_tasks ALTER seq SET CACHE 20", "has a cache"),
        ("ALTER SEQUENCE outbox_tasks_seq_seq RENAME TO other", "cannot find the sequence"),
        ("ALTER TABLE outbox_tasks DROP payload_bytes", "lacks the columns payload_bytes"),
        ("UPDATE outbox_reader SET version = 99, min_version = 99", "too new"),
        (&hide_from_trigger, "hides events from the trigger"),
    ] {
        fixture.run(harm).await?;
        let error = open(&fixture.url, "public").look().await.expect_err(harm).to_string();
        assert!(error.contains(expected), "{harm}: {error}");
        fixture.run(&format!("DROP SCHEMA public CASCADE; CREATE SCHEMA public; {SCRIPT}")).await?;
    }
    let latin = postgres::shared().create_database_with_encoding("LATIN1").await?;
    assert!(open(&latin, "public").migrate().await.unwrap_err().to_string().contains("UTF8"));
    Ok(())
}

#[tokio::test]
async fn a_replaced_table_is_checked_before_it_is_read() -> Result<()> {
    let mut fixture = Fixture::new().await?;
    assert!(take(&mut fixture.source).await?.is_empty());
    fixture
        .run(&format!("DROP TABLE outbox_tasks; {SCRIPT}; DROP INDEX outbox_marked; {}", insert("a")))
        .await?;
    assert!(take(&mut fixture.source).await.unwrap_err().to_string().contains("lacks a valid index"));
    Ok(())
}

#[tokio::test]
async fn migrating_locks_the_table_only_to_add_the_trigger() -> Result<()> {
    let mut fixture = Fixture::new().await?;
    fixture.run("DELETE FROM outbox_reader").await?;
    fixture.run(&format!("BEGIN; {}", insert("a"))).await?;
    assert_eq!([fixture.source.migrate().await?, fixture.source.migrate().await?], [vec![2], vec![]]);
    run(&mut fixture.connect().await?, &format!("SET lock_timeout = 1; {SCRIPT}")).await?;
    fixture.run("COMMIT; DROP TRIGGER outbox_commit_order ON outbox_tasks").await?;
    assert_eq!(fixture.source.try_privileges().await?.notes[0].0, "order of the source");
    assert_eq!(fixture.source.migrate().await?, [2]);
    assert_eq!(fixture.source.try_privileges().await?.notes, []);
    Ok(())
}

#[tokio::test]
async fn any_name_of_a_schema_stays_a_name() -> Result<()> {
    let url = postgres::shared().create_database().await?;
    for schema in ["a\"; DROP SCHEMA public; --", "$1 {limit} {schema} {head}", "it's \\ $$ Ü"] {
        let mut source = open(&url, schema);
        assert_eq!(source.migrate().await?, [2]);
        source.try_privileges().await?;
    }
    Ok(())
}

#[tokio::test]
async fn a_pattern_of_schemas_skips_public_until_it_has_the_table() -> Result<()> {
    let url = postgres::shared().create_database().await?;
    let catalog = PostgresCatalog::new(Settings { url: &url, schema: Some("*"), ..defaults() }).unwrap();
    run(&mut PgConnection::connect(&url).await?, "CREATE SCHEMA acme; CREATE TEMPORARY TABLE t ()").await?;
    assert_eq!(catalog.names().await?, ["acme"]);
    open(&url, "public").migrate().await?;
    assert_eq!(catalog.names().await?, ["acme", "public"]);
    assert_eq!(catalog.source("public").try_privileges().await?.notes[0].0, "tables in public");
    Ok(())
}

#[tokio::test]
async fn a_writer_is_included_only_if_its_table_is_read() -> Result<()> {
    let url = postgres::shared().create_migrated_database().await?;
    for schema in ["tenant_a", "other"] {
        open(&url, schema).migrate().await?;
    }
    let elsewhere = Fixture::new().await?;
    open(&elsewhere.url, "tenant_a").migrate().await?;
    for (writer, schema, store_url, expected) in [
        (&url, "tenant_a", "", true),
        (&url, "other", "", false),
        (&elsewhere.url, "tenant_a", "", false),
        (&url, "public", "", false),
        (&url, "public", &url, true),
    ] {
        let pattern = if schema == "public" { "*" } else { "tenant_*" };
        let settings =
            Settings { url: &url, schema: Some(pattern), store_url, store_schema: "public", ..defaults() };
        let location =
            open(&format!("{writer}?options=-c%20search_path%3D{schema}"), "public").locate().await?;
        assert_eq!(
            PostgresCatalog::new(settings).unwrap().includes(&location).await?,
            expected,
            "{location:?}"
        );
    }
    Ok(())
}

#[test]
fn the_printed_script_stays_short_enough_to_review() {
    let catalog = PostgresCatalog::new(Settings { url: "postgres://relay@db/shop", ..defaults() }).unwrap();
    assert!(catalog.migrations_sql().lines().count() <= 120);
}
