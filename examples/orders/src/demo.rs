//! The `demo` command. Runs the service in this process, and a relay and a consumer as child processes. Both
//! children are killed and restarted halfway through.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::path::PathBuf;
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::process::{Child, Command};
use tokio::time::{Instant, sleep};
use uuid::Uuid;

use crate::balances::Balances;
use crate::service;
use crate::sources::{Address, EXCHANGE, stream_name};

/// Maximum time to wait for events to reach the consumer.
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(60);

/// Arguments of the `demo` command.
#[derive(Debug, clap::Args)]
pub(crate) struct Demo {
    /// Database for the service and the consumer: sqlite://FILE or postgres://… (default: a temporary SQLite
    /// file)
    #[arg(long, env = "DATABASE_URL", hide_env_values = true)]
    database: Option<String>,
    /// Broker address, in the same format as `consume --from` (default: a temporary file)
    #[arg(long)]
    broker: Option<Address>,
    /// Number of orders to place
    #[arg(long, default_value_t = 200, value_parser = clap::value_parser!(u32).range(2..=100_000))]
    orders: u32,
    /// Path to the relay binary (default: build it with Cargo)
    #[arg(long, value_name = "PATH")]
    outbox: Option<PathBuf>,
}

/// Maps each account to its order count and total amount in cents for this run.
type OrderTotals = BTreeMap<String, (i64, i64)>;

impl Demo {
    pub(crate) async fn run(self) -> Result<()> {
        let directory = tempfile::Builder::new().prefix("orders-").tempdir()?;
        let database = match &self.database {
            Some(url) => url.clone(),
            None => format!("sqlite://{}", directory.path().join("orders.db").display()),
        };
        let address = match &self.broker {
            Some(address) => address.clone(),
            None => Address::File(directory.path().join("events.jsonl")),
        };
        let environment = Environment {
            outbox: self.outbox_program().await?,
            config: directory.path().join("outbox.toml"),
            database,
            address,
        };
        tokio::fs::write(&environment.config, environment.relay_config()).await?;
        let migrated = environment.relay(&["migrate", "up"])?.wait().await?;
        ensure!(migrated.success(), "`outbox migrate up` failed: {migrated}");
        environment.run(self.orders).await
    }

    /// Returns the path of the relay binary. Builds it first if the demo runs under Cargo without `--outbox`.
    async fn outbox_program(&self) -> Result<PathBuf> {
        if let Some(program) = &self.outbox {
            return Ok(program.clone());
        }
        if let Some(cargo) = std::env::var_os("CARGO") {
            let built = Command::new(cargo).args(["build", "-p", "outbox-relay"]).status().await?;
            ensure!(built.success(), "cannot build the relay");
        }
        let program = std::env::current_exe()?.with_file_name("outbox");
        ensure!(
            program.exists(),
            "cannot find the relay binary at {}; pass its location with --outbox PATH",
            program.display()
        );
        Ok(program)
    }
}

/// The paths and addresses needed to start the demo's processes.
struct Environment {
    outbox: PathBuf,
    config: PathBuf,
    database: String,
    address: Address,
}

impl Environment {
    async fn run(&self, orders: u32) -> Result<()> {
        let listener = TcpListener::bind("127.0.0.1:0").await?;
        let service = listener.local_addr()?.to_string();
        let router = service::open(&self.database).await?;
        tokio::spawn(async move { axum::serve(listener, router).await });
        let balances = Balances::open(&self.database, true).await?;
        let (mut relay, mut consumer) = (self.relay(&["run"])?, self.consumer()?);

        let mut ordered = OrderTotals::new();
        // A random prefix keeps these accounts separate from those of earlier runs on the same database.
        let run = &Uuid::new_v4().simple().to_string()[..8];
        print_line(format_args!("placing {orders} orders at http://{service}"))?;
        for number in 0..orders {
            if number == orders / 2 {
                until_one_is_counted(&balances, &ordered).await?;
                print_line(format_args!(
                    "killing the relay and the consumer with SIGKILL, then restarting both"
                ))?;
                relay.kill().await?;
                consumer.kill().await?;
                (relay, consumer) = (self.relay(&["run"])?, self.consumer()?);
            }
            let (account, cents) = (format!("{run}-{}", number % 5), i64::from(number) % 97 + 1);
            place_order(&service, &account, cents).await?;
            let sum = ordered.entry(account).or_default();
            *sum = (sum.0 + 1, sum.1 + cents);
        }
        until_all_are_counted(&balances, &ordered).await?;
        relay.kill().await?;
        consumer.kill().await?;
        compare(&balances, &ordered).await
    }

    fn relay(&self, arguments: &[&str]) -> Result<Child> {
        let mut command = Command::new(&self.outbox);
        command.arg("--config").arg(&self.config).args(arguments);
        start(command).with_context(|| format!("cannot start {}", self.outbox.display()))
    }

    fn consumer(&self) -> Result<Child> {
        let mut command = Command::new(std::env::current_exe()?);
        command.args(["consume", "--from", &self.address.to_string()]).env("DATABASE_URL", &self.database);
        start(command).context("cannot start the consumer")
    }

    /// Returns the relay's configuration as TOML.
    ///
    /// Leases are short so that the killed relay's events are recovered quickly. Retry delays are short
    /// because the first events may be sent before the consumer has created their destination.
    fn relay_config(&self) -> String {
        format!(
            "[store]\nurl = {}\n[queues.default]\nsink = \"broker\"\n\
             destination = \"{{{{ aggregate_type | lower }}}}.events\"\nlease = \"3s\"\npublish_timeout = \"2s\"\n\
             retry = {{ initial = \"200ms\", factor = 2.0, max = \"2s\" }}\n\
             [sinks.broker]\n{}\n[sweeper]\ninterval = \"500ms\"\n[http]\nlisten = \"off\"\n",
            quoted(&self.database),
            sink(&self.address)
        )
    }
}

/// Returns the sink settings that deliver to `address`. For convenience, the sink creates missing
/// destinations.
fn sink(address: &Address) -> String {
    match address {
        Address::File(path) => format!("type = \"file\"\npath = {}", quoted(&path.to_string_lossy())),
        Address::Http(listen) => {
            format!("type = \"http\"\nurl = \"http://{listen}/\"\nallow_private_addresses = true")
        }
        Address::Kafka(brokers) => format!("type = \"kafka\"\nbrokers = {}\ncreate = true", quoted(brokers)),
        Address::Nats(url) => {
            let subject = "account.events";
            let stream = format!("stream = \"{}\"\nsubjects = \"{subject}\"", stream_name(subject));
            format!("type = \"nats\"\nurl = {}\ncreate = true\n{stream}", quoted(url))
        }
        Address::RabbitMq(url) => {
            format!("type = \"rabbitmq\"\nurl = {}\nexchange = \"{EXCHANGE}\"\ncreate = true", quoted(url))
        }
        Address::Redis(url) => format!("type = \"redis\"\nurl = {}\ncreate = true", quoted(url)),
    }
}

/// Quotes `text` as a JSON string, which TOML also accepts.
fn quoted(text: &str) -> String {
    serde_json::Value::from(text).to_string()
}

fn start(mut command: Command) -> io::Result<Child> {
    for (name, _) in std::env::vars_os() {
        if name.to_string_lossy().starts_with("OUTBOX_") {
            command.env_remove(name);
        }
    }
    if std::env::var_os("RUST_LOG").is_none() {
        command.env("RUST_LOG", "error");
    }
    command.stdin(Stdio::null()).stdout(Stdio::null()).kill_on_drop(true).spawn()
}

/// Places an order through the service's HTTP API.
async fn place_order(service: &str, account: &str, cents: i64) -> Result<()> {
    let body = format!("{{\"amount_cents\": {cents}}}");
    let head = format!(
        "POST /accounts/{account}/orders HTTP/1.1\r\nhost: {service}\r\nconnection: close\r\n\
         content-type: application/json\r\ncontent-length: {}\r\n\r\n",
        body.len()
    );
    let mut stream = TcpStream::connect(service).await?;
    stream.write_all((head + &body).as_bytes()).await?;
    let mut response = String::new();
    stream.read_to_string(&mut response).await?;
    ensure!(response.starts_with("HTTP/1.1 201 "), "the service rejected an order: {response}");
    Ok(())
}

async fn until_one_is_counted(balances: &Balances, ordered: &OrderTotals) -> Result<()> {
    let account = ordered.keys().next().context("no orders were placed")?;
    until("the first event", async || Ok(balances.get(account).await?.applied > 0)).await
}

async fn until_all_are_counted(balances: &Balances, ordered: &OrderTotals) -> Result<()> {
    for (account, (orders, _)) in ordered {
        until("the last event", async || Ok(balances.get(account).await?.applied >= *orders)).await?;
    }
    Ok(())
}

async fn until(what: &str, mut done: impl AsyncFnMut() -> Result<bool>) -> Result<()> {
    let end = Instant::now() + DELIVERY_TIMEOUT;
    while !done().await? {
        ensure!(Instant::now() < end, "{what} did not arrive within {DELIVERY_TIMEOUT:?}");
        sleep(Duration::from_millis(20)).await;
    }
    Ok(())
}

/// Prints each account's order total next to the consumer's balance.
///
/// # Errors
/// Returns an error if any balance differs from its order total.
async fn compare(balances: &Balances, ordered: &OrderTotals) -> Result<()> {
    let (mut duplicates, mut wrong) = (0, 0);
    print_line(format_args!(
        "{:12} {:>8} {:>8} {:>8} {:>10}",
        "account", "orders", "ordered", "balance", "duplicates"
    ))?;
    for (account, (orders, cents)) in ordered {
        let balance = balances.get(account).await?;
        let row = format!("{account:12} {orders:8} {cents:8} {:8} {:10}", balance.cents, balance.duplicates);
        print_line(format_args!("{row}"))?;
        duplicates += balance.duplicates;
        wrong += i32::from(balance.cents != *cents || balance.applied != *orders);
    }
    ensure!(wrong == 0, "{wrong} of {} balances differ from the order totals", ordered.len());
    print_line(format_args!("every balance is exact; {duplicates} duplicates were skipped"))?;
    Ok(())
}

fn print_line(line: std::fmt::Arguments<'_>) -> io::Result<()> {
    let mut out = io::stdout().lock();
    writeln!(out, "{line}")?;
    out.flush()
}
