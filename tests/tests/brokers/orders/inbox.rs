//! Runs the consumers of the Rust guide, which store messages as jobs in an inbox.

use anyhow::{Context, Result};
use outbox_schema::{NewEvent, UNIQUE_JOB_TYPE};
use outbox_tests::HANG_TIMEOUT;
use outbox_tests::brokers::rabbitmq;
use outbox_tests::consume::consume;
use outbox_tests::fixture::{Engine, Fixture};
use outbox_tests::process::{Relay, orders_bin, wait_until};
use outbox_tests::stall::Stall;
use uuid::Uuid;

use crate::sinks::Broker;
use crate::sinks::kafka::Cluster;

const TABLES: &str = include_str!("../../../../examples/orders/consumer/tables.sql");
const POLICY: &str =
    "[queues.inbox]\nworkers = true\nlease = \"1h\"\nmax_retries = 2\nretry.initial = \"10ms\"\n";
const ACCOUNTS: [&str; 3] = ["alice", "bob", "carol"];
/// Each account places orders of 1, 2, 3 cents and so on, up to this amount.
const LAST_AMOUNT: i64 = 11;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_killed_consumer_applies_valid_events_once_and_in_order_with_rabbitmq_and_postgres() -> Result<()> {
    let url = rabbitmq::shared().vhost().url();
    let sink = format!("type = \"rabbitmq\"\nurl = \"{url}\"\nexchange = \"orders\"");
    let consumer = Consumer::new("rabbitmq", Engine::Postgres, vec![("AMQP_URL", url)]).await?;
    run(consumer, &sink, "account.events").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_killed_consumer_applies_valid_events_once_and_in_order_with_kafka_and_sqlite() -> Result<()> {
    let (cluster, topic) = (Cluster::shared().await?, format!("inbox-{}", Uuid::now_v7()));
    cluster.create(&topic).await?;
    consume("kafka.py", &["malformed", &cluster.brokers, &topic]).await?;
    let environment = vec![("KAFKA_BROKERS", cluster.brokers.clone()), ("KAFKA_TOPIC", topic.clone())];
    run(Consumer::new("kafka", Engine::Sqlite, environment).await?, &cluster.sink(), &topic).await
}

async fn run(mut consumer: Consumer, sink: &str, topic: &str) -> Result<()> {
    // The structured envelope has no id in its headers.
    let config = format!(
        "[queues.default]\nsink = \"raw\"\ndestination = \"{topic}\"\n[sinks.raw]\n{sink}\n\
         [queues.foreign]\nsink = \"structured\"\ndestination = \"{topic}\"\n\
         [sinks.structured]\n{sink}\nenvelope = \"cloudevents-structured\"\n"
    );
    let mut producer = Fixture::new(Engine::Sqlite, config).await?;
    producer
        .enqueue(vec![order("alice", 1000).queue("foreign"), NewEvent::new(UNIQUE_JOB_TYPE, "a/1")])
        .await?;
    // Unlike `enqueue`, a plain INSERT accepts a key of this length.
    let long_key = "INSERT INTO outbox_tasks (aggregate_type, aggregate_id, payload)
                    VALUES ('Account', hex(zeroblob(600)), x'00ff')";
    producer.execute(long_key).await?;
    let mut orders: Vec<_> = (1..LAST_AMOUNT).flat_map(orders_of).collect();
    // This order violates the table's check constraint in every attempt.
    let failing = order("alice", -1000);
    let failing_id = failing.event_id()?;
    orders.insert(ACCOUNTS.len(), failing);
    producer.enqueue(orders).await?;

    // Kill the consumer after it has recorded an id, but before it commits the job.
    let stall = Stall::on_update(&mut consumer.database, "enqueued", "NEW.jobs = 5").await?;
    let process = consumer.start()?;
    wait_until("the subscription", HANG_TIMEOUT, || process.log().contains("subscribed"))
        .with_context(|| process.log())?;
    producer.outbox(&["run", "--once"])?;
    consumer.kill_at(stall, process).await?;

    // Kill it again after it has changed a balance, but before it commits the job's ack.
    let ack = "NEW.status = 'PUBLISHED' AND NEW.aggregate_id = 'bob'";
    let stall = Stall::on_update(&mut consumer.database, "outbox_tasks", ack).await?;
    let process = consumer.start()?;
    consumer.kill_at(stall, process).await?;

    // Each account's last order follows the duplicates, so all of them have arrived when it is applied.
    let process = consumer.start()?;
    producer.outbox(&["replay", "--queue", "default", "--type", "OrderPlaced", "--yes"])?;
    producer.enqueue(orders_of(LAST_AMOUNT).into()).await?;
    producer.outbox(&["run", "--once"])?;
    check(&mut consumer.database, failing_id).await.with_context(|| process.log())
}

async fn check(database: &mut Fixture, failing_id: Uuid) -> Result<()> {
    let dead_letter = format!(
        "outbox_tasks WHERE failed_at IS NOT NULL AND retry_count >= 2
         AND lower(last_error) LIKE '%check constraint%' AND CAST(headers AS TEXT) LIKE '%{failing_id}%'"
    );
    database.until(&format!("SELECT count(*) FROM {dead_letter}"), 1, HANG_TIMEOUT).await?;
    // The account's later orders wait for the dead letter.
    database.outbox(&["failed", "discard", "--all"])?;
    let finished = format!("SELECT count(DISTINCT account_id) FROM history WHERE amount = {LAST_AMOUNT}");
    database.until(&finished, ACCOUNTS.len().try_into()?, HANG_TIMEOUT).await?;
    let expected: Vec<_> = (1..=LAST_AMOUNT).map(|amount| amount.to_string()).collect();
    for account in ACCOUNTS {
        let applied =
            format!("SELECT CAST(amount AS TEXT) FROM history WHERE account_id = '{account}' ORDER BY total");
        assert_eq!(database.texts(&applied).await?, expected, "{account}");
    }

    assert_eq!(database.count("FAILED").await?, 1);
    for rows in [
        "rejected_messages WHERE reason LIKE '%merged%'",
        "rejected_messages WHERE reason LIKE '%outbox-id%' AND length(body) > 0",
        "rejected_messages WHERE reason LIKE '%aggregate_id: 1200 bytes%' AND length(body) = 2",
    ] {
        // A rejected message is stored again if it is redelivered.
        database.until(&format!("SELECT count(DISTINCT 1) FROM {rows}"), 1, HANG_TIMEOUT).await?;
    }
    database.until("SELECT count(*) FROM processed_events WHERE event_id = 'expired'", 0, HANG_TIMEOUT).await
}

fn order(account: &str, cents: i64) -> NewEvent {
    NewEvent::new("Account", account)
        .event_type("OrderPlaced")
        .json_text(format!(r#"{{"amount_cents": {cents}}}"#))
}

fn orders_of(cents: i64) -> [NewEvent; 3] {
    ACCOUNTS.map(|account| order(account, cents))
}

/// An example program and its database, in which triggers count the jobs and record each change of a balance.
struct Consumer {
    broker: &'static str,
    environment: Vec<(&'static str, String)>,
    database: Fixture,
}

impl Consumer {
    async fn new(
        broker: &'static str,
        engine: Engine,
        mut environment: Vec<(&'static str, String)>,
    ) -> Result<Self> {
        let database = Fixture::new(engine, POLICY.to_owned()).await?;
        // This stores the policy.
        database.outbox(&["work", "inbox", "--once", "--", "true"])?;
        environment.push(("DATABASE_URL", database.url.clone()));
        let mut consumer = Self { broker, environment, database };

        let (dialect, epoch) = match engine {
            Engine::Postgres => (processed_events::Engine::Postgres, "'epoch'"),
            Engine::Sqlite => (processed_events::Engine::Sqlite, "0"),
        };
        let ids = processed_events::ProcessedEvents::default().sql(dialect);
        let balances = ACCOUNTS.map(|account| format!("('{account}', 0)")).join(", ");
        let record = "INSERT INTO history VALUES (NEW.account_id, NEW.cents - OLD.cents, NEW.cents)";
        let record = trigger(engine, "record_change", "UPDATE ON balances", record);
        let count =
            trigger(engine, "count_job", "INSERT ON outbox_tasks", "UPDATE enqueued SET jobs = jobs + 1");
        let script = format!(
            "{TABLES} {ids}
             INSERT INTO processed_events VALUES ('expired', {epoch});
             INSERT INTO balances VALUES {balances};
             CREATE TABLE history (account_id TEXT, amount BIGINT, total BIGINT);
             CREATE TABLE enqueued AS SELECT 0 AS jobs;
             {record}; {count};"
        );
        match engine {
            Engine::Postgres => {
                consumer.database.execute(&format!("DO $all$ BEGIN {script} END $all$")).await?;
            }
            Engine::Sqlite => consumer.database.execute(&script).await?,
        }
        Ok(consumer)
    }

    fn start(&self) -> Result<Relay> {
        let program = orders_bin()?.with_file_name(format!("examples/{}-consumer", self.broker));
        Relay::start_program_with_env(&program, &[], &self.database.path("consumer.log"), &self.environment)
    }

    async fn kill_at(&mut self, stall: Stall, mut process: Relay) -> Result<()> {
        stall.kill(&mut self.database, &mut process).await?;
        if self.database.engine() == Engine::Postgres {
            // The server may still be committing a claim of the killed process.
            let sessions = "SELECT count(*) FROM pg_stat_activity
                            WHERE datname = current_database() AND backend_type = 'client backend'";
            self.database.until(sessions, 1, HANG_TIMEOUT).await?;
        }
        self.database.expire_leases().await
    }
}

/// Returns the DDL of a trigger that runs `statement` after each `change` of a row.
fn trigger(engine: Engine, name: &str, change: &str, statement: &str) -> String {
    let trigger = format!("CREATE TRIGGER {name} AFTER {change} FOR EACH ROW");
    match engine {
        Engine::Postgres => format!(
            "CREATE FUNCTION {name}() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN {statement}; RETURN NULL; END';
             {trigger} EXECUTE FUNCTION {name}()"
        ),
        Engine::Sqlite => format!("{trigger} BEGIN {statement}; END"),
    }
}
