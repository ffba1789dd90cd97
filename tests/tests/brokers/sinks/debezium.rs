//! Tests `envelope = "debezium"` with a real Kafka broker.

use anyhow::{Context, Result, ensure};
use outbox_schema::NewEvent;
use outbox_tests::fixture::{Engine, Fixture};
use uuid::Uuid;

use super::kafka::Cluster;
use super::{Broker, relay_config};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_converted_key_selects_the_partition() -> Result<()> {
    let cluster = Cluster::shared().await?;
    let mut partitions = Vec::new();
    // A key that is quoted already must go to the same partition as one that the relay quotes.
    for (format, quote, value) in [("json", "", r#""{\"n\": 1}""#), ("string", "\"", r#"{"n": 1}"#)] {
        let topic = format!("debezium-{}", Uuid::now_v7().simple());
        cluster.create(&topic).await?;
        let options = format!(
            "envelope = \"debezium\"\nkey_format = \"{format}\"\nvalue_format = \"{format}\"\ntype ="
        );
        let mut fixture =
            Fixture::new(Engine::Sqlite, relay_config(&cluster, &topic, "").replace("type =", &options))
                .await?;
        let event = |n| {
            NewEvent::new("Order", format!("{quote}{n}{quote}")).id(Uuid::from_u128(n)).event_type("Placed")
        };
        fixture
            .enqueue((1..=20).map(|n| event(n).header("tenant", "acme").json_text(r#"{"n": 1}"#)).collect())
            .await?;
        fixture.outbox(&["run", "--once"])?;

        let mut found = Vec::new();
        for record in cluster.consume(&topic).await? {
            ensure!(record.headers.keys().eq(["id", "kafka-timestamp", "tenant"]), "{record:?}");
            let n = record.headers["id"].parse::<Uuid>()?.as_u128();
            assert_eq!((record.key, record.body), (Some(format!("\"{n}\"")), Some(value.into())));
            found.push((n, record.position.split(['/', '@']).nth(1).context("no partition")?.to_owned()));
        }
        found.sort();
        assert_eq!(found.len(), 20);
        partitions.push(found);
    }
    assert_eq!(partitions[0], partitions[1]);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn records_have_the_configured_schemas_and_id_header() -> Result<()> {
    const KEY: &str = r#"{"type":"int64","optional":false}"#;
    const VALUE: &str = r#"{"type":"string","optional":false,"name":"io.debezium.data.Json","version":1}"#;
    let cluster = Cluster::shared().await?;
    let topic = format!("debezium-{}", Uuid::now_v7().simple());
    cluster.create(&topic).await?;
    let options = format!(
        "envelope = 'debezium'\nkey_format = 'json-schema'\nvalue_format = 'json-schema'\n\
         key_schema = '{KEY}'\nvalue_schema = '{VALUE}'\nid_header = 'row'\ntype ="
    );
    let mut fixture =
        Fixture::new(Engine::Sqlite, relay_config(&cluster, &topic, "").replace("type =", &options)).await?;
    let event = |key: &str| NewEvent::new("Order", key).header("row", key).json_text("1");
    fixture.enqueue(["-7", "0", "41", "42", "guest"].map(event).into()).await?;
    fixture.outbox(&["run", "--once"])?;

    let mut found = Vec::new();
    for record in cluster.consume(&topic).await? {
        ensure!(record.headers.keys().eq(["id", "kafka-timestamp"]), "{record:?}");
        assert_eq!(record.body, Some(format!(r#"{{"schema":{VALUE},"payload":"1"}}"#).into()));
        let partition = record.position.split(['/', '@']).nth(1).context("no partition")?;
        found.push(format!("{} {partition} {}", record.headers["id"], record.key.unwrap_or_default()));
    }
    found.sort();
    // An id that does not fit the schema is delivered as a string.
    let guest = found.pop().context("no records")?;
    ensure!(
        guest.ends_with(r#" {"schema":{"type":"string","optional":false},"payload":"guest"}"#),
        "{guest}"
    );
    // Debezium 3.6.1 chose these partitions.
    let expected = [(-7, 1), (0, 3), (41, 2), (42, 0)]
        .map(|(id, partition)| format!(r#"{id} {partition} {{"schema":{KEY},"payload":{id}}}"#));
    assert_eq!(found, expected);
    Ok(())
}
