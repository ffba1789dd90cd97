//! Tests the SQS and SNS sinks against emulators. Every endpoint is on 127.0.0.1, and all keys are dummies.

mod delivery;
mod destinations;
mod errors;
mod faults;
mod gateway;
mod rotation;
mod setup;
mod wire;

use anyhow::Result;
use async_trait::async_trait;
use outbox_tests::brokers::aws::{Emulator, REGION};
use outbox_tests::proxy::{Condition, Proxy};
use tokio::sync::OnceCell;
use uuid::Uuid;

use self::gateway::{Fault, Gateway};
use super::{Broker, Received, consume};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Service {
    Sqs,
    Sns,
}

impl Service {
    /// Returns the sink's settings for an endpoint on this port.
    fn sink(self, port: u16) -> String {
        format!(
            "type = \"{}\"\nendpoint = \"http://127.0.0.1:{port}\"\nregion = \"{REGION}\"\n\
             access_key_id = \"test\"\nsecret_access_key = \"dummy-secret\"\n",
            format!("{self:?}").to_lowercase()
        )
    }

    fn destination(self, name: &str) -> String {
        match self {
            Self::Sqs => name.to_owned(),
            Self::Sns => format!("arn:aws:sns:{REGION}:123456789012:{name}"),
        }
    }

    /// Returns the emulator that all tests share.
    async fn emulator(self) -> Result<&'static Emulator> {
        static EMULATORS: [OnceCell<Emulator>; 2] = [OnceCell::const_new(), OnceCell::const_new()];
        let start = async || if self == Self::Sqs { Emulator::elasticmq() } else { Emulator::moto(None) };
        EMULATORS[self as usize].get_or_try_init(start).await
    }
}

/// A service as the sink sees it: a network that can fail, then the gateway, then the emulator.
struct Cloud {
    service: Service,
    is_fifo: bool,
    network: Proxy,
    gateway: Gateway,
    emulator: &'static Emulator,
}

impl Cloud {
    async fn start(service: Service, is_fifo: bool) -> Result<Self> {
        let emulator = service.emulator().await?;
        let gateway = Gateway::start(service, Some(emulator.endpoint())).await?;
        Ok(Self { service, is_fifo, network: Proxy::to(gateway.port).await?, gateway, emulator })
    }

    /// Creates a queue or topic. `delivery` selects the kind of a topic's subscription.
    async fn new_destination(&self, delivery: &str) -> Result<String> {
        let destination = self.destination(&Uuid::now_v7().simple().to_string());
        self.script(&["create", &destination, delivery]).await?;
        Ok(destination)
    }

    async fn script(&self, arguments: &[&str]) -> Result<Vec<Received>> {
        consume("aws.py", &[&[self.emulator.endpoint().as_str()], arguments].concat()).await
    }
}

#[async_trait]
impl Broker for Cloud {
    fn sink(&self) -> String {
        // The emulators respond slowly on a busy machine.
        self.service.sink(self.network.port()) + "concurrency = 4\nrequest_timeout = \"60s\"\n"
    }

    fn destination(&self, name: &str) -> String {
        self.service.destination(&format!("{name}{}", if self.is_fifo { ".fifo" } else { "" }))
    }

    async fn create(&self, destination: &str) -> Result<()> {
        // A topic would discard the messages that arrive before its subscription exists.
        self.gateway.inject(|_| Some(Fault::Request(404, "NotFound", "being created")));
        self.script(&["create", destination]).await?;
        self.gateway.inject(|_| None);
        Ok(())
    }

    async fn consume(&self, destination: &str) -> Result<Vec<Received>> {
        self.gateway.take_calls()?;
        self.script(&["read", destination]).await
    }

    async fn kill(&self) -> Result<()> {
        self.network.set_condition(Condition::Reset);
        Ok(())
    }

    async fn restart(&self) -> Result<()> {
        self.network.set_condition(Condition::Healthy);
        Ok(())
    }
}
