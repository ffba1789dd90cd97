//! Validates a parsed configuration and converts it to the relay's runtime settings.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use outbox_admin::status::view::Configured;
use outbox_routing::FanOutSettings;
use outbox_runtime::hints::{closest, quoted};
use outbox_runtime::jobs::policy::Declaration;
use outbox_runtime::schedule::{ScheduleSummary, ValidSchedule};
use outbox_runtime::settings::{
    alert_time_problems, backoff_problems, burst_problem, host_and_pid, name_problem, per_key_problem,
};
use outbox_sinks::secret::SecretUrl;
use outbox_store::limits::QueueLimits;
use outbox_store::{Database, JobPolicy, QueuePolicy};
use outbox_sweeper::SweeperSettings;
use outbox_tracing::{Tracer, TracingOptions};

use super::error::ConfigError;
use super::format::{FileConfig, HttpOptions, QueueOptions, SINK_ONLY_KEYS};
use super::layers::origin_of;
use super::load::{LoadedConfig, Sinks};
use super::misplaced_database;
use super::sink_kind::{ResolvedSink, SinkKind};
use super::source::{NOT_A_STORE, ResolvedSource};
use super::workers::WorkersConfig;
use super::{fan_out, listen, spelling};
use crate::endpoint_feed::endpoint_feeds;
use crate::route::DestinationTemplate;
use crate::settings::{Backoff, ResolvedQueue, check_claim_interval, settle_margin};
use crate::stores::{EngineError, StoreOptions, URLS};

/// The maximum batch size. It limits how many events are redelivered after a relay crashes.
const MAX_BATCH: u32 = 50_000;

/// A validated configuration.
pub(crate) struct ResolvedConfig {
    pub(crate) store: ResolvedStore,
    pub(crate) source: Option<ResolvedSource>,
    /// The queues that have a sink, sorted by name. The list may be empty.
    pub(crate) queues: Vec<ResolvedQueue>,
    /// The job queues by name.
    pub(crate) job_queues: BTreeMap<String, Declaration>,
    /// The cron schedules, sorted by name.
    pub(crate) schedules: Vec<ValidSchedule>,
    /// The absolute path of the configuration file, if there is one.
    pub(crate) file: Option<PathBuf>,
    /// The HTTP API for workers.
    pub(crate) workers: WorkersConfig,
    /// The export of spans, unless it is off.
    pub(crate) tracing: Option<TracingOptions>,
    /// The sinks by name.
    pub(crate) sinks: BTreeMap<String, ResolvedSink>,
    /// Time between sweeps.
    pub(crate) sweep_interval: Duration,
    /// The listen address of the health and metrics endpoints, or `None` if they are disabled.
    pub(crate) listen: Option<String>,
    /// This relay's name in claims and logs.
    pub(crate) relay: String,
    /// The time limit for a graceful shutdown.
    pub(crate) shutdown_grace: Duration,
}

impl ResolvedConfig {
    /// Returns the sorted names of all configured queues, including job queues.
    pub(crate) fn queue_names(&self) -> Vec<&str> {
        let pushed = self.queues.iter().map(|queue| &queue.policy.name);
        let mut names: Vec<&str> = pushed.chain(self.job_queues.keys()).map(String::as_str).collect();
        names.sort_unstable();
        names
    }

    /// Returns the fan-out of a queue, if it has one.
    pub(crate) fn fan_out(&self, queue: &str) -> Option<&Arc<FanOutSettings>> {
        match &self.sinks.get(&fan_out::sink_name(queue))?.kind {
            SinkKind::FanOut(settings) => Some(settings),
            _ => None,
        }
    }

    /// Returns the settings that the diagnosis and the repairs need.
    pub(crate) fn configured(&self) -> Configured {
        let destination =
            |queue: &ResolvedQueue| Some((queue.policy.name.clone(), queue.destination.clone()?));
        let fan_outs = self.queues.iter().filter_map(|queue| self.fan_out(&queue.policy.name));
        Configured {
            queues: self.queue_names().into_iter().map(str::to_owned).collect(),
            job_queues: self.job_queues.keys().cloned().collect(),
            policies: self.queues.iter().map(|queue| QueuePolicy::clone(&queue.policy)).collect(),
            destinations: self.queues.iter().filter_map(destination).collect(),
            endpoint_feeds: fan_outs.flat_map(endpoint_feeds).collect(),
            schedules: ScheduleSummary::by_name(&self.schedules),
            sweep_interval: self.sweep_interval,
            source: self.source.as_ref().map(|source| source.url.to_string()),
        }
    }

    /// Returns the schedule of sweeps and WAL checkpoints.
    pub(crate) fn sweeper(&self) -> SweeperSettings {
        SweeperSettings { interval: self.sweep_interval, checkpoint: self.store.database.checkpoint() }
    }
}

/// The database that `store.url` selects.
pub(crate) struct ResolvedStore {
    /// The normalized URL, including any password.
    pub(crate) url: SecretUrl,
    /// The value of `store.name`.
    pub(crate) name: Option<String>,
    /// The engine's name, as in `[store.ENGINE]`.
    pub(crate) engine: &'static str,
    pub(crate) database: Arc<dyn Database>,
    /// Set if the SQLite file does not exist, and another database was probably meant.
    pub(crate) misplaced: Option<String>,
}

impl LoadedConfig {
    /// Checks the rules that parsing cannot enforce, such as value ranges and references to sinks.
    ///
    /// # Errors
    /// Returns every problem found, one per line.
    pub(crate) fn resolve(&mut self) -> Result<ResolvedConfig, ConfigError> {
        let mut problems = Vec::new();
        let store = self.store().map_err(|error| problems.extend(error.problems));
        problems.extend(self.config.store.name_problem());
        let source = self.config.source.as_ref().map(|source| {
            source.resolve(&self.origin("source.url"), &self.config.store, self.writers.clone())
        });
        let (source, remarks) =
            source.and_then(|source| source.map_err(|problem| problems.push(problem)).ok()).unzip();
        self.warnings.extend(remarks.into_iter().flatten());
        let mut sinks = self.sinks(&mut problems);
        fan_out::add_sinks(&self.config, &mut sinks, &mut problems);
        problems.extend(spelling::retention_problems(&self.config, &self.layers));
        let config = &self.config;
        let (mut queues, mut job_queues) = (Vec::new(), BTreeMap::new());
        for (name, queue) in &config.queues {
            if queue.workers {
                let policy = Box::new(job_policy(name, queue, self, &mut problems));
                let declaration =
                    if self.is_bare(name) { Declaration::Bare } else { Declaration::Policy(policy) };
                job_queues.insert(name.clone(), declaration);
            } else {
                queues.extend(push_queue(name, queue, self, &mut problems));
            }
        }
        for name in &config.workers.queues {
            problems.extend(name_problem("a name in workers.queues", name, outbox_schema::MAX_QUEUE_BYTES));
            if config
                .queues
                .get(name)
                .is_some_and(|queue| !queue.workers && (queue.sink.is_some() || queue.fan_out.is_some()))
            {
                problems.push(format!(
                    "workers.queues lists {name:?}, which has a sink or `fan_out`: remove one of them"
                ));
            }
            job_queues.entry(name.clone()).or_default();
        }
        let mut schedules = Vec::new();
        for (name, options) in &config.schedules {
            match ValidSchedule::unambiguous(name, options.clone()) {
                Ok(schedule) => schedules.push(schedule),
                Err(found) => {
                    problems.extend(found.iter().map(|problem| format!("schedules.{name}.{problem}")));
                }
            }
        }
        let listen = listen::parse("http.listen", &config.http.listen, &HttpOptions::default().listen)
            .map_err(|error| problems.extend(error.problems));
        if let Err(error) = config.workers.address() {
            problems.extend(error.problems);
        }
        if config.sweeper.interval.is_zero() {
            problems.push("sweeper.interval is 0: it must be longer, such as \"5s\"".to_owned());
        }
        let tracing = config.tracing.is_enabled().then(|| config.tracing.clone());
        problems.extend(tracing.as_ref().and_then(|options| Tracer::validate(options).err()));
        ConfigError::unless_empty(problems)?;
        let (Ok(store), Ok(listen)) = (store, listen) else {
            unreachable!("an invalid store or listen address already returned an error above")
        };
        Ok(ResolvedConfig {
            store,
            source,
            queues,
            job_queues,
            schedules,
            file: self.file.as_ref().and_then(|file| std::path::absolute(file).ok()),
            workers: config.workers.clone(),
            tracing,
            sinks,
            sweep_interval: config.sweeper.interval,
            listen,
            relay: config.relay.name.clone().unwrap_or_else(host_and_pid),
            shutdown_grace: config.relay.shutdown_grace,
        })
    }

    fn store(&mut self) -> Result<ResolvedStore, ConfigError> {
        let (store, origin) = (&self.config.store, self.origin("store.url"));
        if outbox_sources::is_mysql_url(store.url.expose()) {
            return Err(format!("store.url ({origin}): {NOT_A_STORE}").into());
        }
        // A program that uses the public API may have replaced the default after loading.
        let is_default = origin == "default" && store.url == StoreOptions::default().url;
        let (engine, database) = store.engine().map_err(|error| match error {
            EngineError::UnusedPassword => format!(
                "store.password_command ({}) applies only to PostgreSQL, but store.url is \"{}\" ({origin}): \
                 remove the command or change the url",
                self.origin("store.password_command"),
                store.url
            ),
            EngineError::UnknownScheme => format!("store.url ({origin}) has an unknown scheme: use {URLS}"),
            EngineError::ForeignTable(table) => {
                let (url, other) = (&store.url, self.origin(&format!("store.{table}")));
                format!(
                    "[store.{table}] ({other}) does not match store.url = \"{url}\" ({origin}): remove the table or change the url"
                )
            }
        })?;
        database.check_settings().map_err(|error| error.to_string())?;
        let (url, remarks) = database
            .normalize_url(store.url.expose())
            .and_then(|url| Ok((SecretUrl::new(&url), database.check(&url)?)))
            .map_err(|error| format!("store.url ({origin}): {error}"))?;
        let url = match store.url.file() {
            Some(file) => url.kept_in(file),
            None => url,
        };
        self.warnings.extend(remarks.iter().map(|remark| format!("store.url ({origin}): {remark}")));
        let misplaced =
            self.file.as_deref().and_then(|file| misplaced_database::beside_file(url.expose(), file));
        let unused_variable = self.unused_url_variable.filter(|_| is_default);
        let misplaced =
            misplaced.or_else(|| misplaced_database::unintended_default(url.expose(), unused_variable?));
        Ok(ResolvedStore { url, name: store.name.clone(), engine, database, misplaced })
    }

    /// Returns whether `workers` is the only setting of the queue.
    fn is_bare(&self, queue: &str) -> bool {
        let path = ["queues", queue].map(str::to_owned);
        let mut tables = self.layers.iter().filter_map(|layer| layer.get(&path)?.as_dict());
        tables.all(|table| table.keys().all(|key| key == "workers"))
    }

    fn origin(&self, key: &str) -> String {
        let path: Vec<String> = key.split('.').map(str::to_owned).collect();
        origin_of(&self.layers, &path)
    }
}

fn job_policy(
    name: &str,
    queue: &QueueOptions,
    loaded: &LoadedConfig,
    problems: &mut Vec<String>,
) -> JobPolicy {
    for key in SINK_ONLY_KEYS {
        let path = ["queues", name, key].map(str::to_owned);
        if loaded.is_set(&path) {
            problems.push(format!(
                "queues.{name}.{key} ({}) does not apply to a job queue: remove it, or remove `workers = true`",
                origin_of(&loaded.layers, &path)
            ));
        }
    }
    check_limits(name, queue, problems);
    check_backoff(name, &queue.retry, problems);
    if !JobPolicy::LEASE_RANGE.contains(&queue.lease) {
        let [lease, min, max] = [queue.lease, *JobPolicy::LEASE_RANGE.start(), *JobPolicy::LEASE_RANGE.end()]
            .map(humantime::format_duration);
        problems.push(format!("queues.{name}.lease = \"{lease}\": in a job queue it must be {min} to {max}"));
    }
    let mut policy = JobPolicy::from_parts(&queue.policy(name), queue.retry.policy());
    (policy.max_in_flight, policy.rate_limit) = (queue.max_in_flight, queue.rate_limit);
    (policy.max_in_flight_per_key, policy.rate_burst) = (queue.max_in_flight_per_key, queue.burst());
    problems.extend(per_key_problem(&policy).map(|problem| format!("queues.{name}.{problem}")));
    [policy.alert_after_waiting, policy.alert_after_running] = queue.alert_times();
    policy
}

fn push_queue(
    name: &str,
    queue: &QueueOptions,
    loaded: &LoadedConfig,
    problems: &mut Vec<String>,
) -> Option<ResolvedQueue> {
    let before = problems.len();
    let sink = match &queue.sink {
        _ if queue.fan_out.is_some() => Some(fan_out::sink_name(name)),
        Some(sink) if loaded.sinks == Sinks::Skipped => Some(sink.clone()),
        _ => sink_of(name, queue, &loaded.config, problems),
    };
    check_limits(name, queue, problems);
    check_backoff(name, &queue.retry, problems);
    for (key, is_set) in [
        ("alert_after_running", queue.alert_after_running.is_some()),
        ("max_in_flight_per_key", queue.max_in_flight_per_key.is_some()),
    ] {
        problems
            .extend(is_set.then(|| format!("queues.{name}.{key} applies only to a job queue: remove it")));
    }
    if let Some(template) = &queue.destination
        && let Err(problem) = DestinationTemplate::parse(template, loaded.config.store.name.as_deref())
    {
        problems.push(format!("queues.{name}.destination: {problem}"));
    }
    let settings = ResolvedQueue {
        policy: Arc::new(queue.policy(name)),
        store_name: loaded.config.store.name.clone(),
        sink: sink?,
        destination: queue.destination.clone(),
        claim_interval: queue.claim_interval,
        publish_timeout: queue.publish_timeout,
        retry: queue.retry.clone(),
        limits: Some(QueueLimits::new(queue.max_in_flight, queue.rate_limit).with_burst(queue.burst())),
        alert_after_waiting: queue.alert_after_waiting.map(|time| time.0),
    };
    check_lease(name, &settings, problems);
    // Users who have not set the interval must get no error about it.
    if loaded.is_set(&["queues", name, "claim_interval"].map(str::to_owned)) {
        problems.extend(check_claim_interval(name, settings.claim_interval).err());
        check_alert_time(name, &settings, problems);
    }
    (problems.len() == before).then_some(settings)
}

/// Returns the name of the queue's sink. Records a problem if the sink is missing or undefined.
fn sink_of(
    name: &str,
    queue: &QueueOptions,
    config: &FileConfig,
    problems: &mut Vec<String>,
) -> Option<String> {
    let defined: Vec<&str> = config.sinks.keys().map(String::as_str).collect();
    match &queue.sink {
        Some(sink) if config.sinks.contains_key(sink) => Some(sink.clone()),
        Some(sink) => {
            let hint = match closest(sink, &defined) {
                Some(guess) => format!("did you mean {guess:?}?"),
                None if sink == "workers" => "for a job queue, replace it with `workers = true`".to_owned(),
                None if defined.is_empty() => format!("add a table [sinks.{sink}] with a type"),
                None => format!("use one of {}, or add a table [sinks.{sink}]", quoted(&defined)),
            };
            problems
                .push(format!("queues.{name}.sink = {sink:?}, but no sink of that name is defined: {hint}"));
            None
        }
        None => {
            let hint = match defined.as_slice() {
                [] => "add one under [sinks], then set the queue's `sink` to that name".to_owned(),
                names => format!("add sink = …, one of {}", quoted(names)),
            };
            problems
                .push(format!("queues.{name} has no sink: {hint}; for a job queue, set `workers = true`"));
            None
        }
    }
}

fn check_limits(name: &str, queue: &QueueOptions, problems: &mut Vec<String>) {
    if name.is_empty() || name.len() > outbox_schema::MAX_QUEUE_BYTES {
        problems.push(format!(
            "queues.{name:?}: a queue name must be 1 to {} bytes long",
            outbox_schema::MAX_QUEUE_BYTES
        ));
    }
    if !(1..=MAX_BATCH).contains(&queue.batch) {
        problems.push(format!("queues.{name}.batch = {}: it must be 1 to {MAX_BATCH}", queue.batch));
    }
    if queue.batch_bytes.as_u64() == 0 {
        problems.push(format!("queues.{name}.batch_bytes = 0: it must be at least 1, such as \"16MiB\""));
    }
    if queue.publish_timeout.is_zero() {
        problems.push(format!("queues.{name}.publish_timeout is 0: it must be longer, such as \"20s\""));
    }
    let ([waiting, running], burst) =
        (queue.alert_times(), burst_problem(queue.rate_limit.is_some(), queue.burst()));
    let found = alert_time_problems(waiting, running).chain(burst);
    problems.extend(found.map(|problem| format!("queues.{name}.{problem}")));
}

fn check_backoff(name: &str, retry: &Backoff, problems: &mut Vec<String>) {
    problems
        .extend(backoff_problems(&retry.policy()).iter().map(|problem| format!("queues.{name}.{problem}")));
}

/// Checks that an event does not count as stalled while it waits for the next claim.
fn check_alert_time(name: &str, queue: &ResolvedQueue, problems: &mut Vec<String>) {
    if let Some(alert_time) = queue.alert_after_waiting.filter(|time| *time <= queue.claim_interval) {
        let [interval, alert_time] = [queue.claim_interval, alert_time].map(humantime::format_duration);
        problems.push(format!(
            "queues.{name}.claim_interval = \"{interval}\" is too long: events that wait for it would be \
             reported as stalled; lower it, or raise alert_after_waiting (\"{alert_time}\")"
        ));
    }
}

/// Checks that the lease outlasts publishing and settling. Otherwise another relay could claim events that
/// are still being sent.
fn check_lease(name: &str, queue: &ResolvedQueue, problems: &mut Vec<String>) {
    let margin = settle_margin(queue.policy.lease);
    let needed = queue.publish_timeout + margin;
    if queue.policy.lease > needed {
        return;
    }
    let show = humantime::format_duration;
    problems.push(format!(
        "queues.{name}.lease = \"{}\" is too short: it must be longer than publish_timeout (\"{}\") \
         plus {} for saving delivery results to the database (the settle margin); \
         raise lease or lower publish_timeout",
        show(queue.policy.lease),
        show(queue.publish_timeout),
        show(margin),
    ));
}
