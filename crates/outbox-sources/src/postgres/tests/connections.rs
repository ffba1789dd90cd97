use super::*;

#[tokio::test]
async fn the_settings_of_a_role_do_not_affect_a_read() -> Result<()> {
    let mut fixture = Fixture::new().await?;
    let settings =
        ["quote_all_identifiers=on", "default_transaction_isolation=serializable", "bytea_output=escape"];
    let options = settings.map(|setting| format!("-c%20{setting}")).join("%20");
    let mut source = open(&format!("{}?options={options}&application_name=idle", fixture.url), "public");
    if fixture.db.server_version_num() >= Some(140_000) {
        source.pool.run(source.target(), "SET idle_session_timeout = 1").await?;
        let has_ended = "NOT EXISTS (SELECT FROM pg_stat_activity WHERE application_name = 'idle')";
        postgres::until_true(&mut fixture.db, has_ended).await?;
    }
    fixture.run("INSERT INTO outbox_tasks (aggregate_type, aggregate_id, payload_bytes) VALUES ('Order', 'a', '\\x00ff')").await?;
    let body = source.unmarked(1).await?.unwrap().rows.remove(0).body.unwrap();
    assert_eq!(body.payload.unwrap()[..], [0, 255]);
    Ok(())
}

#[tokio::test]
async fn only_the_statements_of_a_busy_schema_are_prepared() -> Result<()> {
    let mut fixture = Fixture::new().await?;
    let settings = Settings { url: &fixture.url, schema: Some("*"), ..defaults() };
    let mut tenant = PostgresCatalog::new(settings).unwrap().postgres_source("public");
    for (sql, expected) in [(String::new(), 0), (insert("a"), 1)] {
        fixture.run(&sql).await?;
        tenant.look().await?;
        tenant.look().await?;
        assert_eq!(
            tenant.pool.run(tenant.target(), "SELECT FROM pg_prepared_statements").await?.len(),
            expected
        );
    }
    Ok(())
}

#[tokio::test]
async fn a_tenant_gets_its_turn_under_a_limit_of_connections() -> Result<()> {
    let ([mut first, second], role) =
        ([Fixture::new().await?, Fixture::new().await?], format!("relay_{:x}", rand::random::<u64>()));
    first.run(&format!("CREATE ROLE {role} LOGIN CONNECTION LIMIT 1")).await?;
    let url = postgres::shared().url("*").replace("postgres@", &format!("{role}@"));
    let catalog = PostgresCatalog::new(Settings { url: &url, ..defaults() }).unwrap();
    let tenant = |url: &str| catalog.postgres_source(url.rsplit('/').next().unwrap());
    tenant(&first.url).identify().await?;
    assert!(tenant(&second.url).identify().await.unwrap_err().to_string().contains("allow each process"));
    let has_left = format!("NOT EXISTS (SELECT FROM pg_stat_activity WHERE usename = '{role}')");
    postgres::until_true(&mut first.db, &has_left).await
}
