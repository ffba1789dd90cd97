//! The targets and endpoints of a soak test with fan-out, and the events that each of them must get.

use std::collections::{HashMap, HashSet};
use std::sync::{Arc, Mutex};

use anyhow::{Result, ensure};
use outbox_tests::checker::{self, Attempt};
use outbox_tests::fixture::Fixture;
use outbox_tests::writers::{PAID, TENANTS, event_type, tenant};
use outbox_worker::{Job, JobArgs, JobError, Queue, Worker};
use serde::{Deserialize, Serialize};
use tokio_util::sync::{CancellationToken, DropGuard};
use uuid::Uuid;

use super::settings::{SWEEP_INTERVAL, Settings};
use super::webhook::{Arrival, Webhook};

/// The id and path of an endpoint that rejects every request. It has the same keys as a healthy one.
pub(super) const DEAD_ENDPOINT: &str = "dead";

/// The id, tenant and only event type of each healthy endpoint.
const ENDPOINTS: [(&str, &str, Option<&str>); 3] = [
    ("first-all", TENANTS[0], None),
    ("first-paid", TENANTS[0], Some(PAID)),
    ("second-all", TENANTS[1], None),
];

#[derive(Deserialize, Serialize)]
#[allow(clippy::empty_structs_with_brackets, reason = "the payload is a JSON object")]
struct Paid {}

impl JobArgs for Paid {
    const TYPE: &str = PAID;
    const QUEUE: &str = "jobs";
}

type Runs = Arc<Mutex<Vec<Arrival>>>;

/// A worker for the job queue. It runs in the test's process, so only the database's faults affect it.
pub(super) struct Targets {
    runs: Runs,
    _worker: DropGuard,
}

/// Returns the rest of the source queue's table, the target queues and the sink for endpoints. `sink` has the settings that
/// make a queue deliver to the broker.
pub(super) fn config(source: &Settings, sink: &str, batch: &str) -> String {
    let target = Settings::plain(source.lease);
    let [archive, jobs, customers] = ["archive", "jobs", "customers"].map(|queue| target.queue_table(queue));
    format!(
        "{batch}fan_out = {{ archive = true, jobs = 'event_type == \"{PAID}\"', customers = true }}\n\
         {archive}{batch}{sink}{jobs}workers = true\n{customers}{batch}sink = \"customers\"\n\
         [sinks.customers]\ntype = \"http\"\nendpoints = true\nallow_private_addresses = true\n"
    )
}

impl Targets {
    /// Inserts the endpoints, whose receiver listens on `port`, and starts the worker.
    pub(super) async fn start(fixture: &mut Fixture, port: u16) -> Result<Self> {
        for (id, tenant, wanted) in ENDPOINTS.into_iter().chain([(DEAD_ENDPOINT, TENANTS[1], Some(PAID))]) {
            let url = format!("http://127.0.0.1:{port}/{id}");
            outbox_tests::endpoints::add_endpoint(fixture, id, tenant, &url, wanted).await?;
        }
        // This stores the configured policy, which the worker then uses.
        fixture.outbox(&["work", Paid::QUEUE, "--once", "--", "true"])?;
        let (runs, stop) = (Runs::default(), CancellationToken::new());
        let worker = Worker::connect(&fixture.url).await?.sweep_interval(SWEEP_INTERVAL);
        let worker =
            worker.state(Arc::clone(&runs)).queue(Queue::new(Paid::QUEUE).concurrency(8).handle(run_job));
        let running = worker.run(stop.clone().cancelled_owned());
        tokio::spawn(async {
            running.await.inspect_err(|error| eprintln!("the worker has failed: {error}"))
        });
        Ok(Self { runs, _worker: stop.drop_guard() })
    }

    /// Checks that each receiver got exactly its events, in order, and each under one id that no other copy has.
    pub(super) fn check(&self, webhook: &Webhook, attempts: &[Attempt]) -> Result<()> {
        let mut ids = HashSet::new();
        let mut check = |name: &str, arrivals: Vec<Arrival>, wants: &dyn Fn(Uuid) -> bool| {
            let wanted: Vec<_> = attempts.iter().filter(|attempt| wants(attempt.id)).cloned().collect();
            let report =
                checker::check(&wanted, &Vec::from_iter(arrivals.iter().map(|arrival| arrival.origin)));
            eprintln!("{name}: {} delivered, {} duplicates", report.delivered, report.duplicates);
            report.assert_clean();
            ensure!(report.delivered > 0, "inconclusive: {name} got no event");
            let mut first_ids = HashMap::new();
            for Arrival { id, origin } in arrivals {
                match first_ids.insert(origin, id) {
                    Some(first) => ensure!(first == id, "{name} got the event {origin} as {first} and {id}"),
                    None => ensure!(id != origin && ids.insert(id), "{name} got the id {id} of another row"),
                }
            }
            Ok(())
        };
        check("archive", webhook.arrivals(""), &|_| true)?;
        check("jobs", self.runs.lock().expect("lock poisoned").clone(), &|id| event_type(id) == PAID)?;
        for (endpoint, owner, wanted) in ENDPOINTS {
            let wants = |id| tenant(id) == owner && wanted.is_none_or(|wanted| event_type(id) == wanted);
            check(endpoint, webhook.arrivals(endpoint), &wants)?;
        }
        Ok(())
    }
}

#[allow(clippy::unused_async, reason = "handlers are asynchronous")]
async fn run_job(job: Job<Paid>, runs: Runs) -> Result<(), JobError> {
    let origin = job.headers["x-outbox-origin"].parse()?;
    runs.lock().expect("lock poisoned").push(Arrival { id: job.id, origin });
    Ok(())
}
