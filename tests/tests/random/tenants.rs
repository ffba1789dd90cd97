//! Delivers to the endpoints of tenants that burst, hang, fail, reject, throttle and recover at random, while relays are killed.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use anyhow::{Context, Result};
use axum::Router;
use axum::extract::{Path, State};
use axum::http::header::RETRY_AFTER;
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use axum::routing::post;
use outbox_schema::NewEvent;
use outbox_tests::checker::{self, Attempt, Outcome};
use outbox_tests::endpoints::add_endpoint;
use outbox_tests::fixture::{Engine, Fixture};
use outbox_tests::{HANG_TIMEOUT, seed};
use rand::rngs::StdRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use tokio::net::TcpListener;
use tokio::time::sleep;
use uuid::Uuid;

const TENANTS: usize = 8;
/// The endpoint of this tenant always works.
const HEALTHY: usize = 0;
/// The endpoint of this tenant has been failing for a day, and requests an hour's pause. It gets a new URL in the end.
const REPAIRED: usize = 1;
/// The endpoint of this tenant has been failing for a day too, because it rejects most event types.
const PICKY: usize = 2;
const ROUNDS: u32 = 60;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Behaviour {
    Accept,
    AcceptSlowly,
    Hang,
    Fail,
    Throttle,
}

/// What a tenant's server does, and the events that it has accepted.
struct Server {
    behaviour: Behaviour,
    accepted: Vec<Uuid>,
}

type Servers = Arc<[Mutex<Server>; TENANTS]>;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_tenant_gets_its_events_in_order_on_postgres() -> Result<()> {
    let seed = seed();
    run(Engine::Postgres, seed).await.with_context(|| format!("OUTBOX_TEST_SEED={seed}"))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_tenant_gets_its_events_in_order_on_sqlite() -> Result<()> {
    let seed = seed();
    run(Engine::Sqlite, seed).await.with_context(|| format!("OUTBOX_TEST_SEED={seed}"))
}

async fn run(engine: Engine, seed: u64) -> Result<()> {
    use Behaviour::{Accept, AcceptSlowly, Fail, Hang, Throttle};
    let mut rng = StdRng::seed_from_u64(seed);
    let servers: Servers =
        Arc::new([(); TENANTS].map(|()| Mutex::new(Server { behaviour: Accept, accepted: Vec::new() })));
    let server = |tenant: usize| servers[tenant].lock().expect("lock poisoned");
    let listener = TcpListener::bind("127.0.0.1:0").await?;
    let url = format!("http://{}", listener.local_addr()?);
    let router = Router::new()
        .route("/{tenant}", post(respond))
        .fallback(async || (StatusCode::NOT_FOUND, [(RETRY_AFTER, "3600")]))
        .with_state(Arc::clone(&servers));
    tokio::spawn(axum::serve(listener, router).into_future());

    let is_ordered = rng.random_bool(0.75);
    let mut fixture = Fixture::new(engine, config(&mut rng, is_ordered)).await?;
    for tenant in 0..TENANTS {
        let path = if tenant == REPAIRED { "missing/path".to_owned() } else { tenant.to_string() };
        add_endpoint(
            &mut fixture,
            &format!("ep{tenant}"),
            &tenant.to_string(),
            &format!("{url}/{path}"),
            None,
        )
        .await?;
    }
    let day = if engine == Engine::Postgres { "interval '1 day'" } else { "86400000" };
    fixture
        .execute(&format!(
            "UPDATE outbox_endpoints SET failing_since = created_at - {day} WHERE id IN ('ep{REPAIRED}', 'ep{PICKY}')"
        ))
        .await?;

    let mut relays = [fixture.relay("relay-0")?, fixture.relay("relay-1")?];
    let mut attempts: [Vec<Attempt>; TENANTS] = Default::default();
    for round in 0..ROUNDS {
        let rejected = (0..if round % 20 == 0 { 500 } else { 10 }).map(|n| {
            NewEvent::new("Page", format!("{round}-{n}"))
                .event_type(format!("Rejected{}", n % 5))
                .header("tenant", PICKY.to_string())
        });
        fixture.enqueue(rejected.collect()).await?;
        server(rng.random_range(PICKY + 1..TENANTS)).behaviour =
            *[Accept, AcceptSlowly, Hang, Fail, Throttle].choose(&mut rng).expect("not empty");
        for (tenant, attempts) in attempts.iter_mut().enumerate() {
            let count = if rng.random_bool(0.02) { 300 } else { rng.random_range(1..4) };
            let keys = *[1, 10, 1000].choose(&mut rng).expect("not empty");
            let mut write = |_| {
                let key = rng.random_range(0..keys).to_string();
                let event = NewEvent::new("Order", &key).header("tenant", tenant.to_string());
                attempts.push(Attempt {
                    id: event.event_id().unwrap(),
                    key,
                    position: attempts.len() as u64,
                    outcome: Outcome::Committed,
                });
                event
            };
            fixture.enqueue((0..count).map(&mut write).collect()).await?;
        }
        sleep(Duration::from_millis(rng.random_range(50..500))).await;
        if let Some((n, relay)) = relays.iter_mut().enumerate().nth(rng.random_range(0..20)) {
            relay.kill();
            *relay = fixture.relay(&format!("relay-{n}"))?;
        }
    }

    // The other tenants stay as they are until the healthy one has everything.
    let delivered = "SELECT count(*) FROM outbox_deliveries WHERE status = 'delivered'";
    let of_healthy = format!("{delivered} AND tenant = '{HEALTHY}'");
    fixture
        .until(&of_healthy, attempts[HEALTHY].len().try_into()?, HANG_TIMEOUT)
        .await
        .with_context(|| relays[0].log())?;
    (0..TENANTS).for_each(|tenant| server(tenant).behaviour = Accept);
    fixture
        .execute(&format!("UPDATE outbox_endpoints SET url = '{url}/{REPAIRED}' WHERE id = 'ep{REPAIRED}'"))
        .await?;
    let total = attempts.iter().map(Vec::len).sum::<usize>().try_into()?;
    fixture.until(delivered, total, HANG_TIMEOUT).await.with_context(|| relays[0].log())?;
    for (tenant, attempts) in attempts.iter().enumerate() {
        let mut report = checker::check(attempts, &server(tenant).accepted);
        report.inversions.retain(|_| is_ordered);
        report.assert_clean();
    }
    fixture.check_invariants().await
}

fn config(rng: &mut StdRng, is_ordered: bool) -> String {
    let mut pick = |values: &[&'static str]| *values.choose(rng).expect("not empty");
    let (batch, concurrency) = (pick(&["8", "64", "500"]), pick(&["16", "64", "256"]));
    let (limit, ordering) = (
        pick(&["", "", "max_in_flight = 64", "rate_limit = \"1000/s\""]),
        if is_ordered { "key" } else { "none" },
    );
    let leases = "lease = \"4s\"\npublish_timeout = \"2s\"\nmax_retries = 1000";
    format!(
        "[queues.default]\nfan_out.customers = true\n{leases}\n\
         [queues.customers]\nsink = \"customers\"\nbatch = {batch}\nordering = \"{ordering}\"\n{limit}\n{leases}\n\
         retry = {{ initial = \"100ms\", factor = 1.5, max = \"1h\" }}\n[sweeper]\ninterval = \"200ms\"\n\
         [sinks.customers]\ntype = \"http\"\nendpoints = true\nallow_private_addresses = true\nconcurrency = {concurrency}\n\
         connect_timeout = \"1s\"\nrequest_timeout = \"1500ms\"\n"
    )
}

async fn respond(State(servers): State<Servers>, Path(tenant): Path<usize>, headers: HeaderMap) -> Response {
    if let Some(name) =
        headers.get("outbox-event-type").filter(|name| name.as_bytes().starts_with(b"Rejected"))
    {
        sleep(Duration::from_millis(100)).await;
        let status =
            if name == "Rejected0" { StatusCode::INTERNAL_SERVER_ERROR } else { StatusCode::BAD_REQUEST };
        return status.into_response();
    }
    let behaviour = {
        let mut server = servers[tenant].lock().expect("lock poisoned");
        if matches!(server.behaviour, Behaviour::Accept | Behaviour::AcceptSlowly) {
            server
                .accepted
                .push(Uuid::try_parse_ascii(headers["x-outbox-origin"].as_bytes()).expect("an id"));
        }
        server.behaviour
    };
    match behaviour {
        Behaviour::Accept => StatusCode::OK.into_response(),
        Behaviour::AcceptSlowly => {
            sleep(Duration::from_millis(300)).await;
            StatusCode::OK.into_response()
        }
        Behaviour::Hang => std::future::pending().await,
        Behaviour::Fail => StatusCode::SERVICE_UNAVAILABLE.into_response(),
        Behaviour::Throttle => (StatusCode::TOO_MANY_REQUESTS, [(RETRY_AFTER, "2")]).into_response(),
    }
}
