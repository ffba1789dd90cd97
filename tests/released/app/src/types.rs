//! Compile-time checks of the exhaustive structs and enums released at 43ef3df.
//!
//! Applications can build these structs with literals and match these enums without a wildcard. Adding,
//! removing or changing a field or variant is therefore a breaking change, and stops this file from compiling.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use time::OffsetDateTime;
use uuid::Uuid;

type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// Stands in for a value of type `T`.
fn any<T>() -> T {
    unreachable!("these checks are compiled but never run")
}

/// Builds each struct with a literal that has exactly the given fields and types.
macro_rules! structs {
    ($($($name:ident)::+ { $($field:ident: $type:ty),* })*) => {$(
        const _: fn() = || {
            let _ = $($name)::+ { $($field: any::<$type>()),* };
        };
    )*};
}

/// Matches each enum without a wildcard, and builds every variant from the given fields and types.
macro_rules! enums {
    ($($name:ty { $($variant:ident $(($inner:ty))? $({ $($field:ident: $type:ty),* })?),* })*) => {$(
        const _: fn($name) -> $name = |value| {
            type Enum = $name;
            match value {$(
                Enum::$variant { .. } => Enum::$variant $((any::<$inner>()))? $({ $($field: any::<$type>()),* })?,
            )*}
        };
    )*};
}

enums! {
    outbox_schema::Enqueued { Inserted(Uuid), Duplicate(Uuid) }
    processed_events::Arrival { InOrder, OutOfOrder { last: i64 } }
    processed_events::Engine { Postgres, Sqlite }
    processed_events::Outcome { First, Duplicate }
}

mod store {
    use outbox_store::contract::{Available, Block, NewRow, Row, When};
    use outbox_store::*;

    use super::*;

    structs! {
        ExponentialBackoff { first: Duration, longest: Duration }
        Claim {
            token: i64, events: Vec<Event>, claimed_at: OffsetDateTime, sent_at: Instant, more: bool,
            block_from: i64
        }
        Address { url: String, read_again: Option<ReadAgain> }
        Event {
            id: Uuid, seq: i64, row: RowRef, aggregate_type: String, aggregate_id: String,
            event_type: Option<String>, payload: Payload, content_type: Option<String>,
            headers: Option<String>, destination: Option<String>, created_at: OffsetDateTime,
            retry_count: u32, max_retries: Option<u32>, lost_count: u32, is_hold: bool
        }
        EventTry { at: OffsetDateTime, error: String }
        SweptRow { id: Uuid, event_type: Option<String>, lost_count: u32 }
        Swept {
            token: i64, relay: String, recovered: u64, event_types: Vec<String>, most_lost: u32,
            failed: Option<SweptRow>
        }
        QueueStats {
            queue: String, pending: u64, processing: u64, failed: u64, blocked_keys: u64,
            oldest_pending_age: Option<Duration>, last_seq: i64, paused: bool
        }
        FailedEvent {
            id: Uuid, seq: i64, queue: String, aggregate_type: String, aggregate_id: String,
            event_type: Option<String>, retry_count: u32, lost_count: u32, last_error: Option<String>,
            failed_at: OffsetDateTime
        }
        WalCheckpoint { wal_frames: u64, checkpointed_frames: u64, wal_bytes: u64 }
        QueuePolicy {
            name: String, ordering: Ordering, batch: u32, batch_bytes: u64, lease: Duration,
            published: Published, keep_for: Duration, failed_keep_for: Option<Duration>, on_failed: OnFailed,
            max_retries: u32
        }
        OrphansFrom { step: i32, aggregate_type: String, aggregate_id: String, seq: i64 }
        NewRow {
            id: Uuid, queue: String, aggregate_type: String, aggregate_id: String, event_type: Option<String>,
            payload: Payload, content_type: Option<String>, headers: Option<String>,
            destination: Option<String>, max_retries: Option<u32>, priority: i16, when: When
        }
        Row {
            id: Uuid, seq: i64, queue: String, key: String, label: String, status: String, retry_count: i64,
            lost_count: i64, last_error: Option<String>, receipt: Option<String>, available: Available,
            claim_token: Option<i64>, settled: bool, failed: bool, updated_at: i64
        }
        Block { key: String, hold_after: i64, released: bool }
    }

    enums! {
        Claimed { Rows(Claim), Empty { next_due: Option<Duration> }, Busy, Held, Paused }
        Verdict {
            Published { receipt: Option<String> }, Retry { after: Duration, error: String },
            Hold { after: Duration, error: String }, Failed { error: String }, Release
        }
        Settled { Done, LeaseLost }
        Payload { Json(Bytes), Text(Bytes), Binary(Bytes), Tombstone }
        SchemaState {
            Missing, Behind { applied: i64, needed: i64 }, Current { applied: i64 },
            Newer { applied: i64, known: i64 }
        }
        Selection { Ids(Vec<Uuid>), Queue(String), All }
        Ordering { Key, None }
        Published { Keep, Delete }
        OnFailed { Skip, Block }
        StoreError { Unavailable(BoxError), Conflict(BoxError), Unfit(String), Failed(BoxError) }
        When { Now, In(Duration), Ago(Duration), Parked }
        Available { Ready, Due, Later(u64), Parked }
    }

    const _: fn(u64) -> RowRef = RowRef;
    const _: fn(String) -> Refused = Refused;
}

mod postgres {
    use outbox_postgres::*;
    use sqlx::postgres::PgConnectOptions;

    use super::*;

    structs! {
        Config { schema: String, wake_up: WakeUp, pooler: Pooler, safety_scan: Duration }
        PostgresOptions {
            connect: PgConnectOptions, schema: String, relay: String, max_connections: u32,
            statement_timeout: Duration, behind_pooler: bool, wake_up: bool, safety_scan: Duration
        }
    }

    enums! {
        Pooler { None, Transaction }
        WakeUp { Notify, Poll }
    }
}

mod sqlite {
    use outbox_sqlite::*;

    use super::*;

    structs! {
        Config { synchronous: Synchronous, busy_timeout: Duration, checkpoint: Option<Duration> }
        SqliteOptions {
            path: PathBuf, relay: String, busy_timeout: Duration, synchronous: Synchronous, create: bool,
            auto_checkpoint: bool
        }
    }

    enums! {
        Synchronous { Normal, Full }
    }
}

mod sweeper {
    use outbox_sweeper::*;

    use super::*;

    structs! {
        SweeperSettings { interval: Duration, checkpoint: Option<Duration> }
        SweepReport {
            expired_claims: u64, recovered: u64, failed: u64, orphans: u64, purged: u64, errors: Vec<String>
        }
    }
}

mod sinks {
    use outbox_sinks::scripted::{Delivery, Reply};
    use outbox_sinks::*;
    use outbox_store::Event;

    use super::*;

    structs! {
        Message {
            event: &'static Event, queue: &'static str, destination: Option<Cow<'static, str>>,
            headers: Vec<(Cow<'static, str>, Cow<'static, str>)>, body: Option<Bytes>,
            claimed_at: OffsetDateTime
        }
        Refusal { cause: Cause, error: String, retry_after: Option<Duration>, silent: bool }
        NotInThisBuild {}
        null::Config {}
        stdout::Config {}
        file::Config { path: PathBuf }
        scripted::Recorded { delivery: Delivery, reply: Reply }
        scripted::Config { address: String, relay: Option<String>, pipelined: bool }
        scripted::Delivery {
            number: u64, relay: String, queue: String, id: Uuid, seq: i64, aggregate_type: String,
            aggregate_id: String, event_type: Option<String>, retry_count: u32, lost_count: u32,
            destination: Option<String>, headers: Vec<(String, String)>, body_base64: Option<String>
        }
    }

    enums! {
        Cause { Message, Unclear, Destination, Sink }
        Answer { Acked { receipt: Option<String> }, Refused(Refusal), Unsent }
        scripted::Reply {
            Ack, AckAfter(Duration), Hold, Lose, Ignore, Nack(String), Refuse(String), Reject(String),
            Miss(String), Cut
        }
    }

    const _: null::Null = null::Null;
}

/// The sinks that a build can leave out.
#[cfg(feature = "default")]
mod optional_sinks {
    use outbox_sinks::kafka::{Compression, Partitioner, Properties, SaslMechanism};
    use outbox_sinks::secret::{Secret, SecretUrl};
    use outbox_sinks::*;

    use super::*;

    structs! {
        http::Config {
            url: SecretUrl, signing_secret: Option<Secret>, bearer_token: Option<Secret>,
            username: Option<String>, password: Option<Secret>, headers: BTreeMap<String, Secret>,
            concurrency: u32, connect_timeout: Duration, request_timeout: Duration,
            allow_private_addresses: bool, proxy: Option<SecretUrl>, ca_file: Option<PathBuf>,
            cert_file: Option<PathBuf>, key_file: Option<PathBuf>
        }
        kafka::Config {
            brokers: String, client_id: String, compression: Compression, linger: Duration, batch_size: u32,
            max_message_bytes: u32, partitioner: Partitioner, request_timeout: Duration,
            connect_timeout: Duration, tls: bool, ca_file: Option<PathBuf>, cert_file: Option<PathBuf>,
            key_file: Option<PathBuf>, key_password: Option<Secret>, sasl_mechanism: Option<SaslMechanism>,
            sasl_username: Option<String>, sasl_password: Option<Secret>, create: bool,
            partitions: Option<u32>, replication_factor: Option<u32>, properties: Properties,
            allow_unsafe: bool
        }
        nats::Config {
            url: SecretUrl, username: Option<String>, password: Option<Secret>, token: Option<Secret>,
            credentials_file: Option<PathBuf>, ca_file: Option<PathBuf>, cert_file: Option<PathBuf>,
            key_file: Option<PathBuf>, domain: Option<String>, ack_timeout: Duration, create: bool,
            stream: Option<String>, subjects: Option<String>, replicas: usize, max_age: Option<Duration>
        }
        rabbitmq::Config {
            url: SecretUrl, username: Option<String>, password: Option<Secret>, exchange: String,
            create: bool, exchange_type: String, queue_type: String, max_in_flight: usize,
            connection_timeout: Duration, heartbeat: Duration, ca_file: Option<PathBuf>,
            cert_file: Option<PathBuf>, key_file: Option<PathBuf>
        }
        redis::Config {
            url: SecretUrl, username: Option<String>, password: Option<Secret>, ca_file: Option<PathBuf>,
            cert_file: Option<PathBuf>, key_file: Option<PathBuf>, create: bool, max_length: Option<u64>,
            max_length_exact: bool, wait_replicas: u32, wait_aof: bool, wait_timeout: Duration
        }
    }

    enums! {
        kafka::Compression { None, Gzip, Snappy, Lz4, Zstd }
        kafka::Partitioner { Murmur2, Consistent, Fnv1a }
        kafka::SaslMechanism { Plain, ScramSha256, ScramSha512 }
        SinkConfig {
            Null(null::Config), Stdout(stdout::Config), File(file::Config), Kafka(kafka::Config),
            RabbitMq(rabbitmq::Config), Redis(redis::Config), Nats(nats::Config), Http(http::Config),
            Scripted(scripted::Config)
        }
    }
}

mod relay {
    use outbox_relay::config::*;
    use outbox_relay::health::{ComponentHealth, LoopHealth, Snapshot};
    use outbox_relay::logging::LogFormat;
    use outbox_relay::settings::{Backoff, Envelope, QueueSettings};
    use outbox_relay::{Drained, RelayParts, SinkBinding};
    use outbox_sinks::Sink;
    use outbox_store::{OnFailed, Ordering, Published, QueuePolicy, Store};
    use outbox_sweeper::SweeperSettings;

    use super::*;

    structs! {
        ConfigError { problems: Vec<String> }
        Config {
            store: StoreConfig, queues: BTreeMap<String, QueueConfig>, sinks: BTreeMap<String, _>,
            sweeper: SweeperConfig, http: HttpConfig, relay: RelayConfig
        }
        QueueConfig {
            sink: Option<String>, destination: Option<String>, ordering: Ordering, batch: u32, batch_bytes: _,
            lease: Duration, publish_timeout: Duration, published: Published, keep_for: Duration,
            failed_keep_for: Option<Duration>, on_failed: OnFailed, max_retries: u32, retry: Backoff
        }
        SweeperConfig { interval: Duration }
        HttpConfig { listen: String }
        RelayConfig { name: Option<String>, shutdown_grace: Duration }
        Entry { key: String, value: String, from: String }
        Settings {
            store: StoreSettings, queues: Vec<QueueSettings>, sinks: BTreeMap<String, _>,
            sweep_interval: Duration, listen: Option<String>, relay: String, shutdown_grace: Duration
        }
        Snapshot {
            loops: BTreeMap<String, LoopHealth>, store: ComponentHealth,
            sinks: BTreeMap<String, ComponentHealth>
        }
        LoopHealth { alive: bool, idle_seconds: u64, allowance_seconds: u64 }
        ComponentHealth { up: bool, detail: String }
        Backoff { initial: Duration, factor: f64, max: Duration, jitter: f64 }
        QueueSettings {
            policy: Arc<QueuePolicy>, sink: String, destination: Option<String>, publish_timeout: Duration,
            retry: Backoff
        }
        StoreConfig { url: SecretUrl, postgres: Option<PostgresConfig>, sqlite: Option<SqliteConfig> }
        StoreSettings { url: SecretUrl, engine: Engine }
        RelayParts {
            name: String, store: Arc<dyn Store>, queues: Vec<QueueSettings>,
            sinks: BTreeMap<String, SinkBinding>, sweeper: SweeperSettings, shutdown_grace: Duration
        }
        SinkBinding { sink: Arc<dyn Sink>, envelope: Envelope }
        Drained { blocked: Vec<(String, String)> }
    }

    enums! {
        LogFormat { Human, Json }
        Envelope { Raw, CloudeventsBinary, CloudeventsStructured }
        Engine { Postgres(PostgresConfig), Sqlite(SqliteConfig) }
    }
}
