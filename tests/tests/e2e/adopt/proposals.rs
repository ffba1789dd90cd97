//! Pastes the commands that `outbox adopt` proposes for tables in the style of well-known frameworks.

use anyhow::{Result, ensure};
use outbox_tests::fixture::Engine;

use super::{App, on_both_engines};

on_both_engines!(
    a_django_model_is_adopted,
    a_prisma_model_is_adopted,
    a_cap_table_is_adopted,
    a_spring_modulith_registry_is_adopted,
    what_the_rows_do_not_reveal_is_named,
);

/// Pastes the proposal for a table with the delivered row 1 and the waiting row 2, and then writes row 3. `row` gets
/// the number and whether the row is delivered. `is_done` is the application's condition for a delivered row.
async fn adopt(
    engine: Engine,
    (name, table): (&str, &str),
    row: impl Fn(u32, bool) -> String,
    is_done: &str,
) -> Result<App> {
    let insert = |n, is_delivered| format!("INSERT INTO {name} VALUES ({});", row(n, is_delivered));
    let mut app = App::new(engine, &format!("{table}; {} {}", insert(1, true), insert(2, false))).await?;
    app.paste(&app.fails(&["adopt", name], "This command fits")?)?;
    app.run(&insert(3, false)).await?;
    assert_eq!(app.deliver()?, [2, 3]);
    assert_eq!(app.fixture.number(&format!("SELECT count(*) FROM {name} WHERE {is_done}")).await?, 3);
    app.fixture.outbox(&["check"])?;
    Ok(app)
}

async fn keys(app: &mut App) -> Result<Vec<String>> {
    app.fixture
        .texts("SELECT DISTINCT aggregate_type || '/' || aggregate_id || ' ' || event_type FROM outbox_tasks")
        .await
}

async fn a_django_model_is_adopted(engine: Engine) -> Result<()> {
    let table = "CREATE TABLE shop_outboxmessage (id bigint PRIMARY KEY, aggregate_type varchar(50) NOT NULL,
        aggregate_id varchar(50) NOT NULL, event_type varchar(50) NOT NULL, payload json NOT NULL, status varchar(16) NOT NULL,
        created_at timestamptz NOT NULL, published_at timestamptz)";
    let row = |n, is_delivered| {
        let (status, time) =
            if is_delivered { ("published", "'2024-05-01 10:00:01'") } else { ("pending", "NULL") };
        format!("{n}, 'Cart', '7', 'Paid', '{n}', '{status}', '2024-05-01 10:00:00', {time}")
    };
    let mut app = adopt(
        engine,
        ("shop_outboxmessage", table),
        row,
        "status = 'published' AND published_at IS NOT NULL",
    )
    .await?;
    assert_eq!(keys(&mut app).await?, ["Cart/7 Paid"]);
    Ok(())
}

async fn a_prisma_model_is_adopted(engine: Engine) -> Result<()> {
    // On SQLite, Prisma stores times as Unix milliseconds.
    let (kind, time, is_done) = match engine {
        Engine::Postgres => ("timestamp(3)", "'2024-05-01 10:00:00'", r#""processedAt" > '2024-01-01'"#),
        Engine::Sqlite => {
            ("datetime", "1714557600000", r#""processedAt" BETWEEN 1700000000000 AND 9000000000000"#)
        }
    };
    let table = format!(
        r#"CREATE TABLE "OutboxEvent" (id text PRIMARY KEY, "aggregateType" text NOT NULL, "aggregateId" text, "eventType" text,
            payload json NOT NULL, "createdAt" {kind} NOT NULL, "processedAt" {kind})"#
    );
    let row = |n, is_delivered| {
        format!("'ckx{n}', 'Cart', '7', 'Paid', '{n}', {time}, {}", if is_delivered { time } else { "NULL" })
    };
    let mut app = adopt(engine, (r#""OutboxEvent""#, &table), row, is_done).await?;
    assert_eq!(keys(&mut app).await?, ["Cart/7 Paid"]);
    Ok(())
}

async fn a_cap_table_is_adopted(engine: Engine) -> Result<()> {
    let table = r#"CREATE TABLE published ("Id" bigint PRIMARY KEY, "Name" varchar(200) NOT NULL, "Content" text, "Retries" int,
        "Added" timestamp NOT NULL, "ExpiresAt" timestamp, "StatusName" varchar(50) NOT NULL)"#;
    let row = |n, is_delivered| {
        let status = if is_delivered { "Succeeded" } else { "Scheduled" };
        format!("{n}, 'cart.paid', '{n}', 0, '2024-05-01 10:00:0{n}', NULL, '{status}'")
    };
    let mut app = adopt(engine, ("published", table), row, r#""StatusName" = 'Succeeded'"#).await?;
    assert_eq!(keys(&mut app).await?, ["published/all cart.paid"]);
    Ok(())
}

async fn a_spring_modulith_registry_is_adopted(engine: Engine) -> Result<()> {
    let table = "CREATE TABLE event_publication (id uuid NOT NULL PRIMARY KEY, listener_id text NOT NULL, event_type text NOT NULL,
        serialized_event text NOT NULL, publication_date timestamptz NOT NULL, completion_date timestamptz, status text)";
    let id = |n: u32| uuid::Uuid::from_u128(n.into()).to_string();
    let row = |n, is_delivered| {
        let state = if is_delivered { "'2024-05-01 11:00:00', 'COMPLETED'" } else { "NULL, 'PUBLISHED'" };
        format!("'{}', 'mail', 'Paid', '{n}', '2024-05-01 10:00:0{n}', {state}", id(n))
    };
    let is_done = "status = 'COMPLETED' AND completion_date IS NOT NULL";
    let mut app = adopt(engine, ("event_publication", table), row, is_done).await?;
    assert_eq!(
        app.fixture.texts("SELECT CAST(id AS text) FROM outbox_tasks ORDER BY seq").await?,
        [id(2), id(3)]
    );
    Ok(())
}

async fn what_the_rows_do_not_reveal_is_named(engine: Engine) -> Result<()> {
    let tables = "CREATE TABLE log (n integer PRIMARY KEY, body json); INSERT INTO log VALUES (1, '1');
        CREATE TABLE coded (n integer PRIMARY KEY, body json, state integer); INSERT INTO coded VALUES (1, '2', 0), (2, '0', 9)";
    let app = App::new(engine, tables).await?;
    for (table, question, answer, delivered) in [
        ("log", "--delete if your poller deletes", &["--delete"][..], 1),
        ("coded", "state has the values '0', '9'", &["--pending", "state = 0", "--mark", "state = 9"], 2),
    ] {
        ensure!(!app.fails(&["adopt", table], question)?.contains("`outbox adopt"));
        app.paste(&app.fails(&[&["adopt", table], answer].concat(), "This command fits")?)?;
        assert_eq!(app.deliver()?, [delivered]);
    }
    Ok(())
}
