//! Edits, removes, restores and pauses a schedule at random, while the clock steps and processes with old and new
//! definitions are killed.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use outbox_tests::clock::Direction;
use outbox_tests::fixture::{Engine, on_both_engines};
use outbox_tests::process::Relay;
use outbox_tests::schedules::{Site, schedule, tick_of};
use outbox_tests::{HANG_TIMEOUT, seed};
use rand::rngs::StdRng;
use rand::seq::{IndexedRandom, SliceRandom};
use rand::{RngExt, SeedableRng};
use time::OffsetDateTime;
use tokio::time::{Instant, sleep};

/// Delivered events are deleted, so that their ids cannot hide a repeated tick.
const CONFIG: &str = "[queues.ticks]\nsink = \"null\"\npublished = \"delete\"\nlease = \"3s\"\npublish_timeout = \"2s\"\n\
                      [sinks.null]\ntype = \"null\"\n";

/// Larger than the step that a schedule waits out, and small enough for the test to reach the ticks that fired early.
const CLOCK_STEP: Duration = Duration::from_secs(7);

#[derive(Clone, Copy, Debug)]
enum Change {
    Edit,
    /// Starts a deployment, and goes back to the old definition.
    AbortedEdit,
    Kill,
    Outage,
    RemoveAndRestore,
    PauseAndResume,
    StepClock,
}

#[derive(Clone)]
struct Definition {
    settings: Vec<String>,
    /// When the first process with this definition was started.
    edited_at: OffsetDateTime,
}

struct Run {
    site: Site,
    rng: StdRng,
    /// Each definition has its index as its event type.
    definitions: Vec<Definition>,
    current: usize,
    processes: [Option<Relay>; 2],
    /// The events from this index on must have a tick after this time, because the schedule was off until then.
    restarts: Vec<(usize, OffsetDateTime)>,
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_tick_repeats_or_predates_its_definition_and_the_schedule_resumes() -> Result<()> {
    on_both_engines(async |engine| {
        use Change::*;
        let seed = seed();
        let mut run = Run::start(engine, seed).await?;
        let rounds = if outbox_tests::is_long_run() { 8 } else { 1 };
        let mut changes =
            [Edit, Edit, AbortedEdit, Kill, Outage, RemoveAndRestore, PauseAndResume, StepClock]
                .repeat(rounds);
        changes.shuffle(&mut run.rng);
        for (index, &change) in changes.iter().enumerate() {
            let result = async {
                run.apply(change).await?;
                // Otherwise the next change meets this one halfway.
                if run.rng.random_bool(0.5) || index + 1 == changes.len() {
                    run.wait_for_tick().await?;
                }
                run.check().await
            };
            let result = result.await;
            result.with_context(|| {
                format!("OUTBOX_TEST_SEED={seed}, after {:?}\n{}", &changes[..=index], run.logs())
            })?;
        }
        Ok(())
    })
    .await
}

impl Run {
    async fn start(engine: Engine, seed: u64) -> Result<Self> {
        let mut site = Site::new(engine, CONFIG).await?;
        let record = "INSERT INTO enqueued VALUES (NEW.event_type, CAST(NEW.headers AS TEXT), (SELECT count(*) FROM enqueued))";
        let statements = match engine {
            Engine::Sqlite => {
                vec![format!("CREATE TRIGGER record AFTER INSERT ON outbox_tasks BEGIN {record}; END")]
            }
            Engine::Postgres => vec![
                format!(
                    "CREATE FUNCTION record() RETURNS trigger LANGUAGE plpgsql SET search_path = public AS $$ BEGIN {record}; RETURN NULL; END $$"
                ),
                "CREATE TRIGGER record AFTER INSERT ON outbox_tasks FOR EACH ROW EXECUTE FUNCTION record()"
                    .to_owned(),
            ],
        };
        site.fixture
            .execute("CREATE TABLE enqueued (definition text, headers text, position bigint)")
            .await?;
        for statement in statements {
            site.fixture.execute(&statement).await?;
        }
        let rng = StdRng::seed_from_u64(seed);
        let mut run = Self {
            site,
            rng,
            definitions: Vec::new(),
            current: 0,
            processes: [None, None],
            restarts: Vec::new(),
        };
        run.define();
        run.deploy(Some(0)).await?;
        run.wait_for_tick().await?;
        Ok(run)
    }

    async fn apply(&mut self, change: Change) -> Result<()> {
        match change {
            Change::Edit => {
                self.current = self.define();
                self.deploy(Some(self.current)).await?;
            }
            Change::AbortedEdit => {
                let aborted = self.define();
                self.restart(0, Some(aborted))?;
                self.idle().await;
                self.restart(0, Some(self.current))?;
            }
            Change::Kill => {
                // The processes fire at the start of a second.
                let until_tick = 1000 - u64::from(OffsetDateTime::now_utc().millisecond());
                sleep(Duration::from_millis(until_tick + self.rng.random_range(0..10))).await;
                self.deploy(Some(self.current)).await?;
            }
            Change::Outage => {
                self.processes = [None, None];
                sleep(Duration::from_secs(3)).await;
                self.current = if self.rng.random() { self.define() } else { self.current };
                self.deploy(Some(self.current)).await?;
            }
            Change::RemoveAndRestore => {
                // Only a schedule that is running again can be seen to be removed.
                self.wait_for_tick().await?;
                self.deploy(None).await?;
                let is_removed =
                    "SELECT count(*) FROM outbox_schedules WHERE state NOT LIKE '%\"removed_at\":null%'";
                self.site.fixture.until(is_removed, 1, HANG_TIMEOUT).await?;
                let has_schedule = "SELECT count(*) FROM outbox_relays WHERE report LIKE '%\"schedules\"%'";
                self.site.fixture.until(has_schedule, 0, HANG_TIMEOUT).await?;
                self.stay_off().await?;
                self.deploy(Some(self.current)).await?;
            }
            Change::PauseAndResume => {
                self.site.fixture.outbox(&["schedules", "pause", "s"])?;
                let before = self.events().await?.len();
                self.deploy(Some(self.current)).await?;
                self.stay_off().await?;
                ensure!(self.events().await?.len() == before, "a paused schedule has fired");
                self.site.fixture.outbox(&["schedules", "resume", "s"])?;
            }
            Change::StepClock => {
                self.site.clock.step(Direction::Forward, CLOCK_STEP + Duration::from_secs(2))?;
                self.wait_for_tick_after(OffsetDateTime::now_utc() + CLOCK_STEP).await?;
                self.site.clock.step(Direction::Back, CLOCK_STEP + Duration::from_secs(2))?;
            }
        }
        Ok(())
    }

    fn define(&mut self) -> usize {
        let cron =
            ["cron=* * * * * *", "cron=*/2 * * * * *", "cron=1/2 * * * * *"].choose(&mut self.rng).unwrap();
        let missed = ["missed=all", "missed=latest"].choose(&mut self.rng).unwrap();
        let settings = schedule("s", &[cron, missed, &format!("type=v{}", self.definitions.len())]);
        self.definitions.push(Definition { settings, edited_at: OffsetDateTime::now_utc() });
        self.definitions.len() - 1
    }

    /// Replaces the processes one by one.
    async fn deploy(&mut self, definition: Option<usize>) -> Result<()> {
        self.restart(0, definition)?;
        self.idle().await;
        self.restart(1, definition)
    }

    /// Kills a process, and starts it with another definition or none.
    fn restart(&mut self, process: usize, definition: Option<usize>) -> Result<()> {
        self.processes[process] = None;
        let name = format!("relay.name=relay-{process}");
        let settings = definition.iter().flat_map(|index| &self.definitions[*index].settings).chain([&name]);
        let arguments: Vec<_> = settings.flat_map(|setting| ["--set", setting]).chain(["run"]).collect();
        self.processes[process] = Some(self.site.fixture.start(&arguments)?);
        Ok(())
    }

    async fn idle(&mut self) {
        sleep(Duration::from_millis(self.rng.random_range(0..2000))).await;
    }

    /// Lets ticks pass that must never be enqueued.
    async fn stay_off(&mut self) -> Result<()> {
        sleep(Duration::from_millis(2500)).await;
        let position = self.events().await?.len();
        self.restarts.push((position, OffsetDateTime::now_utc()));
        Ok(())
    }

    /// Returns the definition and the tick of each event, in the order of insertion.
    async fn events(&mut self) -> Result<Vec<(usize, OffsetDateTime)>> {
        let rows = self
            .site
            .fixture
            .texts("SELECT definition || ' ' || headers FROM enqueued ORDER BY position")
            .await?;
        let rows = rows.iter().filter_map(|row| row[1..].split_once(' '));
        rows.map(|(definition, headers)| Ok((definition.parse()?, tick_of(headers)?))).collect()
    }

    async fn wait_for_tick(&mut self) -> Result<()> {
        self.wait_for_tick_after(OffsetDateTime::now_utc()).await
    }

    /// Waits until the current definition enqueues a tick after `time`.
    async fn wait_for_tick_after(&mut self, time: OffsetDateTime) -> Result<()> {
        let (start, known, current) = (Instant::now(), self.events().await?.len(), self.current);
        while !self.events().await?[known..]
            .iter()
            .any(|&(definition, tick)| definition == current && tick > time)
        {
            ensure!(start.elapsed() < HANG_TIMEOUT, "the schedule has not resumed with definition {current}");
            sleep(Duration::from_millis(200)).await;
        }
        Ok(())
    }

    async fn check(&mut self) -> Result<()> {
        let (events, mut ticks) = (self.events().await?, BTreeSet::new());
        for (position, &(definition, tick)) in events.iter().enumerate() {
            ensure!(ticks.insert(tick), "{tick} was enqueued twice: {events:?}");
            let edited_at = self.definitions[definition].edited_at;
            ensure!(
                tick > edited_at,
                "{tick} was enqueued by definition {definition} of {edited_at}: {events:?}"
            );
            for (_, off_until) in self.restarts.iter().filter(|(from, _)| position >= *from) {
                ensure!(tick > *off_until, "{tick} was enqueued, but the schedule was off until {off_until}");
            }
        }
        Ok(())
    }

    fn logs(&self) -> String {
        self.processes.iter().flatten().map(Relay::log).collect::<Vec<_>>().join("\n")
    }
}
