//! Plays one workload against a new relay and database.

use std::collections::HashSet;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Result, bail};

use super::arrivals::Arrivals;
use super::ideal::{self, Request};
use super::network::Route;
use super::outcome::{Outcome, Recording};
use super::receiver::Receiver;
use super::workloads::{Event, SLOW_DESTINATION, Scenario};
use super::writer::Writer;
use super::{Options, Ordering, relay, sink_alone};
use crate::engine::Server;
use crate::sinks::Broker;

/// If the ideal scheduler needs longer than this for all events, a run waits only for the measured ones.
const MAX_FULL_RUN_TIME: Duration = Duration::from_secs(30);

const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// How long messages that the broker has acknowledged get to reach the consumer after the relay is stopped.
const CONSUMER_CATCH_UP_TIME: Duration = Duration::from_millis(500);

/// The servers and settings that all workloads share.
pub(super) struct Fixture<'a> {
    pub(super) server: &'a Server,
    pub(super) broker: Option<&'a Broker>,
    pub(super) binary: &'a Path,
    pub(super) options: &'a Options,
}

impl Fixture<'_> {
    /// Plays `scenario`. `run` must differ between calls, because it names the broker's destination.
    pub(super) async fn play(&self, scenario: Scenario, run: usize) -> Result<Outcome> {
        let options = self.options;
        let (events, receiver) = self.prepare(scenario, run).await?;
        let sink_alone = self.send_without_relay(&events, run).await?;
        let (database, directory) = (self.server.fresh_database().await?, tempfile::tempdir()?);
        let route = Route::to(&database.url, Duration::from_millis(options.database_delay.into())).await?;
        let mut relay =
            relay::start(self.binary, directory.path(), &route.url, options.ordering, &receiver).await?;
        let mut writer = Writer::connect(self.server.engine(), &database.url).await?;

        let commits = writer.write(&events).await?;
        let start = commits[0];
        let commits: Vec<_> = commits.into_iter().map(|commit| commit - start).collect();
        let requests = self.requests(&events, &commits);
        let ideal_starts = ideal::start_times(&requests, options.sink.concurrency());
        let (awaited, ideal_end) = awaited_events(&events, &ideal_starts);
        let deadline = start + ideal_end + Duration::from_secs(options.grace.into());
        wait_for_delivery(&awaited, &receiver.arrivals, &mut writer, deadline).await?;

        if let Some(status) = relay.try_status()? {
            bail!("the relay exited with {status}: {}", relay.log());
        }
        relay.kill();
        let end = start.elapsed();
        tokio::time::sleep(CONSUMER_CATCH_UP_TIME).await;
        let arrivals = receiver.arrivals.after(0).into_iter();
        Ok(Outcome::of(&Recording {
            events,
            ordering: options.ordering,
            commits,
            ideal_arrivals: ideal_starts.iter().map(|start| *start + options.sink_delay() / 2).collect(),
            sink_alone,
            arrivals: arrivals.map(|(number, at)| (number, at.saturating_duration_since(start))).collect(),
            unsettled: writer.unsettled().await?,
            end,
        }))
    }

    async fn prepare(&self, scenario: Scenario, run: usize) -> Result<(Vec<Event>, Receiver)> {
        let (ordering, delay) = (self.options.ordering, self.options.sink_delay());
        if let Some(broker) = self.broker {
            let (receiver, round_trip) = Receiver::broker(broker, format!("traffic-{run}"), delay).await?;
            eprintln!("round trip to the broker: {round_trip:.1?}");
            return Ok((scenario.events(ordering, Some(round_trip)), receiver));
        }
        let events = scenario.events(ordering, None);
        let receiver = Receiver::http(&events, delay).await?;
        Ok((events, receiver))
    }

    /// If the workload is a single backlog for a broker, returns the waits with the sink alone.
    async fn send_without_relay(&self, events: &[Event], run: usize) -> Result<Option<Vec<Duration>>> {
        let Some(broker) = self.broker.filter(|_| events.iter().all(|event| event.at.is_zero())) else {
            return Ok(None);
        };
        let (receiver, _) =
            Receiver::broker(broker, format!("alone-{run}"), self.options.sink_delay()).await?;
        sink_alone::waits(events, self.options.ordering, &receiver).await.map(Some)
    }

    fn requests(&self, events: &[Event], commits: &[Duration]) -> Vec<Request> {
        // A broker's round trip was measured through the proxy, so it already includes the delay.
        let delay = if self.broker.is_some() { Duration::ZERO } else { self.options.sink_delay() };
        let request = |(event, &committed): (&Event, &Duration)| Request {
            committed,
            service_time: event.service_time + delay,
            key: (self.options.ordering == Ordering::Key).then_some(event.key),
            is_slow_destination: event.destination == Some(SLOW_DESTINATION),
        };
        events.iter().zip(commits).map(request).collect()
    }
}

/// Returns the numbers of the events that a run waits for, and when the ideal scheduler finishes them.
fn awaited_events(events: &[Event], ideal_starts: &[Duration]) -> (HashSet<usize>, Duration) {
    let finish = |number: usize| ideal_starts[number] + events[number].service_time;
    let awaits_all = (0..events.len()).all(|number| finish(number) <= MAX_FULL_RUN_TIME);
    let awaited: HashSet<_> = (0..events.len()).filter(|&n| awaits_all || events[n].is_measured).collect();
    let end = awaited.iter().copied().map(finish).max().unwrap_or_default();
    (awaited, end)
}

/// Waits until the events have arrived and are settled, or until the deadline. An unsettled event could still be
/// sent again, which would be a duplicate.
async fn wait_for_delivery(
    awaited: &HashSet<usize>,
    arrivals: &Arrivals,
    writer: &mut Writer,
    deadline: Instant,
) -> Result<()> {
    let (mut missing, mut seen) = (awaited.clone(), 0);
    while Instant::now() < deadline {
        for (number, _) in arrivals.after(seen) {
            missing.remove(&number);
            seen += 1;
        }
        // Query the database only after the last arrival, so that the query does not affect any wait.
        if missing.is_empty() && writer.unsettled().await?.is_disjoint(awaited) {
            break;
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(())
}
