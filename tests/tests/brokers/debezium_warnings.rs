//! Tests the warnings about records that would differ from Debezium's.
//!
//! The expected schemas are those that Debezium 3.6.1 wrote for the same columns.

use anyhow::{Context, Result, ensure};
use outbox_tests::fixture::{Engine, Fixture};

const CONFIG: &str = "[queues.default]\nsink = 'orders'\ndestination = 'orders'\n[queues.plain]\nsink = 'plain'\n\
    [sinks.plain]\ntype = 'null'\n[sinks.orders]\ntype = 'kafka'\nbrokers = '127.0.0.1:1'\nenvelope = 'debezium'\n\
    key_format = 'json-schema'\nvalue_format = 'json-schema'\n";

/// Replaces the table `cdc`. The arguments are the definitions of its columns.
async fn create(fixture: &mut Fixture, id: &str, key: &str, payload: &str) -> Result<()> {
    fixture.execute("DROP TABLE IF EXISTS cdc").await?;
    let columns =
        format!("id {id} PRIMARY KEY, aggregatetype text, aggregateid {key}, type text, payload {payload}");
    fixture.execute(&format!("CREATE TABLE cdc ({columns})")).await
}

/// Returns the warnings of a dry run that mention Debezium.
fn warnings(fixture: &Fixture, options: &[&str]) -> Result<String> {
    let output =
        fixture.outbox(&[&["adopt", "cdc", "--preset", "debezium", "--dry-run"], options].concat())?;
    let lines = output.lines().filter(|line| line.starts_with("warning: ") && line.contains("Debezium"));
    Ok(lines.collect::<Vec<_>>().join("\n"))
}

/// Returns the value of the `--map` option that a warning ends with, as a shell passes it on.
fn suggested_map(warning: &str) -> Result<String> {
    let (_, quoted) = warning.rsplit_once("--map ").context(warning.to_owned())?;
    let output = std::process::Command::new("sh").args(["-c", &format!("printf %s {quoted}")]).output()?;
    Ok(String::from_utf8(output.stdout)?)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_adoption_prints_the_schema_that_a_column_needs() -> Result<()> {
    let mut fixture = Fixture::new(Engine::Postgres, CONFIG.to_owned()).await?;
    let uuid = r#""string","optional":false,"name":"io.debezium.data.Uuid","version":1"#;
    let json = r#""string","optional":false,"name":"io.debezium.data.Json","version":1"#;
    for (option, column, fields) in [
        ("key_schema", "text", r#""string","optional":true"#),
        ("key_schema", "text NOT NULL DEFAULT 'it''s'", r#""string","optional":false,"default":"it""#),
        ("key_schema", "uuid NOT NULL", uuid),
        (
            "key_schema",
            "uuid NOT NULL DEFAULT gen_random_uuid()",
            &format!(r#"{uuid},"default":"00000000-0000-0000-0000-000000000000""#),
        ),
        ("key_schema", "smallint", r#""int16","optional":true"#),
        ("key_schema", "integer NOT NULL DEFAULT -1", r#""int32","optional":false,"default":-1"#),
        ("key_schema", "bigserial", r#""int64","optional":false,"default":0"#),
        ("value_schema", "jsonb NOT NULL", json),
        ("value_schema", "text NOT NULL", r#""string","optional":false"#),
    ] {
        let (key, payload) =
            if option == "key_schema" { (column, "jsonb") } else { ("text NOT NULL", column) };
        create(&mut fixture, "uuid", key, payload).await?;
        let (found, schema) = (warnings(&fixture, &[])?, format!(r#"{{"type":{fields}}}"#));
        ensure!(
            found.ends_with(&format!("Set {option} = '{schema}' in [sinks.orders]")),
            "{column}: {found}"
        );
        assert_eq!(warnings(&fixture, &["--set", &format!("sinks.orders.{option}={schema}")])?, "");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_adoption_warns_only_if_the_sink_of_the_table_writes_other_keys() -> Result<()> {
    let mut fixture = Fixture::new(Engine::Postgres, CONFIG.to_owned()).await?;
    let int64 = r#"sinks.orders.key_schema={"type":"int64","optional":false}"#;
    for (key, options, warns) in [
        ("varchar(80) NOT NULL", &[][..], false),
        ("varchar(80) NOT NULL", &["--set", int64], true),
        ("varchar(80)", &["--set", "sinks.orders.key_format=json-schema-optional"], false),
        ("uuid", &["--set", "sinks.orders.key_format=json"], false),
        ("bigint", &["--set", "sinks.orders.key_format=json"], true),
        ("bigint", &["--set", "sinks.orders.key_format=json", "--set", int64], false),
        ("bigint", &["--set", "sinks.orders.key_format=string"], false),
        ("bigint", &["--map", "queue='plain'"], false),
        ("bigint", &["--map", "queue='not-configured'"], true),
        ("bigint", &["--map", "queue=type", "--map", "aggregate_id=\"aggregateid\"::text"], true),
        ("numeric", &[], true),
    ] {
        create(&mut fixture, "uuid", key, "jsonb").await?;
        let found = warnings(&fixture, options)?;
        assert_eq!(found.contains("key_schema"), warns, "{key} {options:?}: {found}");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_suggested_options_keep_the_id_header_and_the_default_key() -> Result<()> {
    let mut fixture = Fixture::new(Engine::Postgres, CONFIG.to_owned()).await?;
    create(&mut fixture, "text", "text NOT NULL", "jsonb").await?;
    ensure!(warnings(&fixture, &[])?.contains("unless the id is a UUID in lower case"));

    create(&mut fixture, "bigint", "text DEFAULT 'none'", "jsonb").await?;
    let options = ["--map", "id=", "--set", "sinks.orders.key_format=string"];
    let found =
        warnings(&fixture, &[&options[..], &["--map", "headers=json_build_object('kind', type)"]].concat())?;
    ensure!(found.contains(r#"set id_header = "source-id" in [sinks.orders]"#), "{found}");
    let maps = found.lines().map(suggested_map).collect::<Result<Vec<_>>>()?;
    let mut options = [&options[..], &["--set", "sinks.orders.id_header=source-id"]].concat();
    options.extend(maps.iter().flat_map(|map| ["--map", map.as_str()]));
    assert_eq!(warnings(&fixture, &options)?, "");

    fixture.outbox(&[&["adopt", "cdc", "--preset", "debezium"], &options[..]].concat())?;
    fixture.execute("INSERT INTO cdc VALUES (7, 'Order', NULL, 'Placed', '1')").await?;
    assert_eq!(
        fixture.texts("SELECT aggregate_id || ' ' || headers::jsonb::text FROM outbox_tasks").await?,
        [r#"none {"kind": "Placed", "source-id": "7"}"#]
    );
    Ok(())
}
