//! Implements the released traits with the methods that were required at 43ef3df.
//!
//! A new method without a default body, or a changed signature, stops this file from compiling.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use async_trait::async_trait;
use outbox_schema::{Enqueued, NewEvent};
use outbox_sinks::{Answer, Cause, Message, Sink};
use outbox_store::{
    Action, Address, BlockedKey, Change, Claim, Claimed, Claimer, Database, EventFilter, EventStory,
    FailedEvent, FoundEvents, Operate, QueuePolicy, QueueStats, RelaySign, SchemaState, Selection, Settled,
    Store, StoreError, Swept, Verdict, WalCheckpoint,
};
use tokio::time::Instant;
use uuid::Uuid;

type Result<T, E = StoreError> = std::result::Result<T, E>;

/// Records the destination and body of each message, and permanently rejects tombstones.
#[derive(Default)]
pub struct RecordingSink(pub Mutex<Vec<String>>);

#[async_trait]
impl Sink for RecordingSink {
    fn kind(&self) -> &'static str {
        "recording"
    }

    fn needs_destination(&self) -> bool {
        true
    }

    async fn publish(&self, batch: &[Message<'_>], _deadline: Instant) -> Vec<Answer> {
        let send = |message: &Message<'_>| {
            let Some(body) = &message.body else { return Answer::refused(Cause::Message, "no body") };
            let destination = message.destination.as_deref().unwrap_or_default();
            self.0.lock().unwrap().push(format!("{destination} {}", String::from_utf8_lossy(body)));
            Answer::Acked { receipt: Some("recorded".into()) }
        };
        batch.iter().map(send).collect()
    }

    async fn check(&self, _deadline: Instant) -> Result<String, String> {
        Ok("ready".into())
    }

    async fn close(&self) {}
}

/// Forwards the required methods of a trait to a built-in implementation.
pub struct Forward<T>(pub T);

/// Implements a trait by calling each listed `&self` method on `$target`. Other methods follow the block.
macro_rules! forward {
    (impl $trait:ident for $type:ty, |$this:ident| $target:expr => {
        $(async fn $method:ident($($arg:ident: $arg_type:ty),*) $(-> $output:ty)?;)*
    } $($other:tt)*) => {
        #[async_trait]
        impl $trait for $type {
            $(async fn $method(&self, $($arg: $arg_type),*) $(-> $output)? {
                let $this = self;
                $target.$method($($arg),*).await
            })*
            $($other)*
        }
    };
}

forward! {
    impl Store for Forward<Arc<dyn Store>>, |this| this.0 => {
        async fn schema_state() -> Result<SchemaState>;
        async fn migrate() -> Result<Vec<i64>>;
        async fn register_queues(queues: &[&str]) -> Result<()>;
        async fn settle(policy: &QueuePolicy, claim: &Claim, verdicts: &[Verdict]) -> Result<Settled>;
        async fn sweep(policy: &QueuePolicy) -> Result<Option<Swept>>;
        async fn recover_orphans(policy: &QueuePolicy) -> Result<u64>;
        async fn purge(policy: &QueuePolicy, limit: u32) -> Result<u64>;
        async fn checkpoint() -> Result<Option<WalCheckpoint>>;
        async fn stats() -> Result<Vec<QueueStats>>;
        async fn set_paused(queue: &str, paused: bool) -> Result<()>;
        async fn failed(selection: &Selection, limit: u32) -> Result<Vec<FailedEvent>>;
        async fn retry_failed(selection: &Selection) -> Result<u64>;
        async fn discard_failed(selection: &Selection) -> Result<u64>;
        async fn ping() -> Result<()>;
        async fn close();
    }

    fn claimer(&self, policy: Arc<QueuePolicy>) -> Box<dyn Claimer> {
        Box::new(Forward(self.0.claimer(policy)))
    }

    fn longest_call(&self) -> Duration {
        self.0.longest_call()
    }

    // This method is optional, but the relay needs it to reach the `Operate` implementation.
    fn operate(&self) -> Option<&dyn Operate> {
        Some(self)
    }
}

forward! {
    impl Operate for Forward<Arc<dyn Store>>, |this| this.0.operate().unwrap() => {
        async fn find(filter: &EventFilter, window: u32, limit: u32) -> Result<FoundEvents>;
        async fn ids(filter: &EventFilter) -> Result<Vec<Uuid>>;
        async fn story(id: Uuid) -> Result<Option<EventStory>>;
        async fn change(change: &Change, ids: &[Uuid], action: Option<i64>) -> Result<u64>;
        async fn begin_action(who: &str, what: &str, filter: &str) -> Result<i64>;
        async fn actions(limit: u32) -> Result<Vec<Action>>;
        async fn events_of(action: i64) -> Result<Vec<(Uuid, String)>>;
        async fn undone(action: i64) -> Result<bool>;
        async fn tell(relay: &RelaySign) -> Result<()>;
        async fn relays() -> Result<Vec<RelaySign>>;
        async fn forget_queue(queue: &str) -> Result<bool>;
        async fn blocked_keys(limit: u32) -> Result<Vec<BlockedKey>>;
        async fn tidy() -> Result<bool>;
    }
}

forward! {
    impl Database for Forward<outbox_sqlite::Config>, |this| this.0 => {
        async fn open(address: &Address, relay: &str, create: bool) -> Result<Arc<dyn Store>>;
        async fn enqueue(url: &str, event: NewEvent) -> Result<Enqueued>;
    }

    fn check(&self, url: &str) -> Result<Vec<String>> {
        self.0.check(url)
    }

    fn migrations_sql(&self, after: i64, transaction: bool) -> Result<String> {
        self.0.migrations_sql(after, transaction)
    }

    fn may_come_up(&self) -> bool {
        self.0.may_come_up()
    }
}

#[async_trait]
impl Claimer for Forward<Box<dyn Claimer>> {
    async fn claim(&mut self) -> Result<Claimed> {
        self.0.claim().await
    }

    async fn wait(&mut self, at_most: Duration) {
        self.0.wait(at_most).await;
    }
}
