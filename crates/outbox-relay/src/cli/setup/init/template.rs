//! The text of the configuration file that `outbox init` writes.

use outbox_sinks::SinkSpec;

/// The part of the configuration that depends on the sink type.
#[derive(Clone, Copy, Debug)]
pub(super) struct SinkTemplate {
    pub(super) kind: &'static str,
    /// What a broker calls a destination. `None` if the sink needs no destination.
    pub(super) destination: Option<&'static str>,
    /// An example of a destination. `TYPE` stands for the aggregate type.
    example: &'static str,
    /// The lines that follow `type` in the sink's table.
    options: &'static str,
}

const AWS_OPTIONS: &str = "# Credentials come from the AWS SDK's chain, such as an IAM role or AWS_PROFILE.\n\
                           region = \"eu-west-1\"\n";

const TEMPLATES: [SinkTemplate; 11] = [
    SinkTemplate {
        kind: "file",
        destination: None,
        example: "",
        options: "# One line of JSON per event. A relative path starts at the working directory.\n\
                  path = \"events.jsonl\"\n",
    },
    SinkTemplate {
        kind: "stdout",
        destination: None,
        example: "",
        options: "# Prints one line of JSON per event.\n",
    },
    SinkTemplate {
        kind: "null",
        destination: None,
        example: "",
        options: "# Marks events as delivered without sending them.\n",
    },
    SinkTemplate {
        kind: "http",
        destination: None,
        example: "",
        options: "url = \"https://receiver.example/events\"\n\
                  # signing_secret_file = \"/run/secrets/webhook\"\n\
                  # allow_private_addresses = true   # for a receiver on localhost or in a private network\n",
    },
    SinkTemplate {
        kind: "kafka",
        destination: Some("topic"),
        example: "TYPE.events",
        options: "brokers = \"localhost:9092\"\n\
                  # create = true   # create missing topics\n",
    },
    SinkTemplate {
        kind: "nats",
        destination: Some("subject"),
        example: "TYPE.events",
        options: "# A JetStream stream must capture the subject.\n\
                  url = \"nats://localhost:4222\"\n",
    },
    SinkTemplate {
        kind: "rabbitmq",
        destination: Some("routing key"),
        example: "TYPE.events",
        options: "url = \"amqp://localhost:5672\"\n\
                  # exchange = \"events\"   # without an exchange, the routing key names a RabbitMQ queue\n\
                  # on_unroutable = \"discard\"   # if the exchange gets events to which no queue is bound\n",
    },
    SinkTemplate {
        kind: "redis",
        destination: Some("stream"),
        example: "TYPE.events",
        options: "url = \"redis://localhost:6379\"\n\
                  create = true   # create missing streams\n",
    },
    SinkTemplate {
        kind: "sqs",
        destination: Some("queue"),
        example: "TYPE-events.fifo",
        options: AWS_OPTIONS,
    },
    SinkTemplate {
        kind: "sns",
        destination: Some("topic"),
        example: "arn:aws:sns:eu-west-1:123456789012:TYPE-events.fifo",
        options: AWS_OPTIONS,
    },
    SinkTemplate {
        kind: "pubsub",
        destination: Some("topic"),
        example: "TYPE-events",
        options: "project = \"my-project\"\n\
                  # Pub/Sub keeps the order within one region, for subscriptions with message ordering.\n\
                  region = \"europe-west1\"\n\
                  # credentials_file = \"/run/secrets/google.json\"   # instead of Application Default Credentials\n",
    },
];

impl SinkTemplate {
    /// Returns the templates of the sink types in this build.
    pub(super) fn available() -> impl Iterator<Item = Self> {
        TEMPLATES.into_iter().filter(|template| SinkSpec::TYPES.contains(&template.kind))
    }

    /// Returns whether the template contains an example address, which the user must review.
    pub(super) fn has_address(self) -> bool {
        self.destination.is_some() || self.kind == "http"
    }

    /// Returns the destination of an event with the aggregate type `Order`.
    pub(super) fn example_destination(self) -> String {
        self.example.replace("TYPE", "order")
    }

    /// Returns the whole configuration file.
    pub(super) fn render(self, url: &str, source_url: Option<&str>, schema: Option<&str>) -> String {
        let Self { kind, destination, example, options } = self;
        let url = toml::Value::from(url);
        let schema =
            schema.map_or_else(String::new, |name| format!("\nschema = {}", toml::Value::from(name)));
        let store = match source_url.map(toml::Value::from) {
            Some(source_url) => format!(
                "[source]
# The database that your application writes events to. To read the URL from a file, use url_file instead.
url = {source_url}{schema}

[store]
# The relay copies the events here. Keep it on a persistent disk. Relays on several hosts need postgres://USER@HOST/DATABASE.
# A relative path starts at the working directory."
            ),
            None => "[store]
# The database that your application writes events to: postgres://USER@HOST/DATABASE or sqlite://PATH.
# A relative path starts at the working directory. To read the URL from a file, use url_file instead."
                .to_owned(),
        };
        let destination = destination.map_or_else(String::new, |name| {
            format!(
                "# The {name}. An event with the aggregate type Order goes to {}.\ndestination = \"{}\"\n",
                self.example_destination(),
                example.replace("TYPE", "{{ aggregate_type | lower }}")
            )
        });
        format!(
            "# Outbox configuration. To list every setting and its value, run `outbox config show`.

{store}
url = {url}
# If a consumer also receives events from another database, give each database its own name. Otherwise, events with
# the same idempotency key look like duplicates.
# name = \"orders\"

# Events go to this queue unless they name another one.
[queues.default]
sink = \"events\"
{destination}
[sinks.events]
type = \"{kind}\"
{options}"
        )
    }
}
