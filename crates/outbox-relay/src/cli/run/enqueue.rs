//! `outbox enqueue`: inserts one event.

use std::borrow::Cow;
use std::fs::File;
use std::time::Duration;

use anyhow::{Context, anyhow};
use clap::{ArgGroup, Args};
use encoding_rs::{Encoding, UTF_8};
use outbox_admin::command_line::CommandLine;
use outbox_admin::input::filter::{state_label, state_name};
use outbox_admin::queue_kinds::QueueKinds;
use outbox_runtime::jobs::policy::Declaration;
use outbox_schema::{EnqueueError, Enqueued, KEYLESS_JOB_TYPE, MAX_PAYLOAD_BYTES, NewEvent, UNIQUE_JOB_TYPE};
use outbox_store::{EventFilter, EventState, Ordering, StoredEvent, is_json};
use tokio::time::timeout;
use uuid::Uuid;

use crate::cli::shared::failure::Failure;
use crate::cli::shared::{announce, database, out};
use crate::config::{ResolvedConfig, ResolvedStore};
use crate::text::{self, Undecodable};

/// Maximum input size. UTF-16 input can be twice the size of the UTF-8 payload, plus a two-byte byte-order
/// mark.
const MAX_INPUT_BYTES: usize = 2 * MAX_PAYLOAD_BYTES + 2;

/// The time limit for each read after the insert, which only adds to the report.
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Debug, Args)]
#[command(
    group = ArgGroup::new("kind").args(["event_type", "aggregate_type"]).required(true).multiple(true),
    override_usage = "outbox enqueue [OPTIONS] --type <TYPE>
       outbox enqueue [OPTIONS] --aggregate-type <TYPE> --aggregate-id <ID>"
)]
pub(crate) struct EnqueueArgs {
    /// The queue to add the event or job to
    #[arg(long, value_name = "NAME", default_value = "default")]
    pub(crate) queue: String,

    /// Aggregate type, such as Order (first part of the ordering key)
    #[arg(long, value_name = "TYPE", requires = "aggregate_id")]
    pub(crate) aggregate_type: Option<String>,

    /// Aggregate id, such as 101 (second part of the ordering key)
    #[arg(long, value_name = "ID", requires = "aggregate_type", allow_negative_numbers = true)]
    pub(crate) aggregate_id: Option<String>,

    /// Event or job type, such as OrderCreated
    #[arg(long, visible_alias = "type", value_name = "TYPE")]
    pub(crate) event_type: Option<String>,

    /// JSON text, @FILE, or - for standard input (omit it to enqueue a tombstone)
    #[arg(long, value_name = "JSON|@FILE|-")]
    pub(crate) payload: Option<String>,

    /// Media type of the payload (non-JSON payloads are sent as raw bytes)
    #[arg(long, value_name = "TYPE")]
    pub(crate) content_type: Option<String>,

    /// Header to send with the event (repeatable)
    #[arg(long = "header", value_name = "NAME=VALUE", value_parser = header)]
    pub(crate) headers: Vec<(String, String)>,

    /// Override the queue's destination, such as the topic
    #[arg(long, value_name = "DESTINATION")]
    pub(crate) destination: Option<String>,

    /// Delay delivery by this duration, such as 30s, 5m or 2h
    #[arg(long, value_name = "TIME", value_parser = outbox_store::duration::parse)]
    pub(crate) delay: Option<Duration>,

    /// Idempotency key, which is separate from the ordering key. If the queue already has an event with the
    /// same idempotency key, nothing is inserted. The exit code is 1 if that event was cancelled or discarded
    #[arg(long, value_name = "KEY", allow_negative_numbers = true)]
    pub(crate) idempotency_key: Option<String>,

    /// Unique key of a job. When the job starts, waiting jobs with the same type and unique key are merged into it
    #[arg(long, value_name = "KEY", allow_negative_numbers = true, requires = "event_type",
        conflicts_with_all = ["aggregate_type", "aggregate_id", "idempotency_key", "priority"])]
    pub(crate) unique: Option<String>,

    /// Override the queue's max_retries for this event
    #[arg(long, value_name = "N")]
    pub(crate) max_retries: Option<u32>,

    /// A priority above 0 goes first, for jobs without an ordering key and in queues with ordering = "none"
    #[arg(long, value_name = "N", default_value_t = 0, allow_negative_numbers = true)]
    pub(crate) priority: i16,
}

fn header(text: &str) -> Result<(String, String), &'static str> {
    match text.split_once('=') {
        Some((name, value)) if !name.is_empty() => Ok((name.to_owned(), value.to_owned())),
        _ => Err("expected NAME=VALUE"),
    }
}

/// Runs `outbox enqueue`.
pub(crate) async fn enqueue(settings: &ResolvedConfig, args: EnqueueArgs) -> Result<(), Failure> {
    warn_about_likely_mistakes(settings, &args);
    let has_key = args.aggregate_type.as_deref().is_some_and(|name| name != KEYLESS_JOB_TYPE);
    let has_sink = settings.queues.iter().any(|queue| queue.policy.name == args.queue);
    let prioritized_queue = (args.priority > 0 && (has_key || has_sink)).then(|| args.queue.clone());
    let event = event(args)?;
    event.validate().map_err(|error| match error {
        EnqueueError::NotJson(cause) => {
            anyhow!("the payload is not valid JSON: {cause}; set --content-type to send another format")
        }
        error => error.into(),
    })?;
    let ResolvedStore { url, database, misplaced, .. } = &settings.store;
    let enqueued = match misplaced {
        Some(problem) => Err(anyhow!(problem.clone())),
        None => database.enqueue(url.expose(), event).await.map_err(anyhow::Error::from),
    };
    let enqueued = enqueued.with_context(|| format!("cannot enqueue into {url}"))?;
    announce::database(settings);
    out::line(enqueued.id())?;
    if let Some(queue) = prioritized_queue
        && timeout(LOOKUP_TIMEOUT, ordering(settings, &queue)).await == Ok(Some(Ordering::Key))
    {
        out::warning(format_args!(
            "--priority has no effect, because queue {queue:?} keeps each key in order. There, only jobs without an \
             ordering key have priorities. Set its ordering = \"none\", or use a queue of its own for urgent work."
        ));
    }
    match enqueued {
        Enqueued::Inserted(_) => Ok(()),
        Enqueued::Duplicate(id) => report_duplicate(settings, id).await,
    }
}

/// Returns the queue's configured ordering, or else that of its stored policy, if this role can read one.
async fn ordering(settings: &ResolvedConfig, name: &str) -> Option<Ordering> {
    if let Some(queue) = settings.queues.iter().find(|queue| queue.policy.name == name) {
        return Some(queue.policy.ordering);
    }
    if let Some(Declaration::Policy(policy)) = settings.job_queues.get(name) {
        return Some(policy.ordering);
    }
    let store = database::open_lazily(settings).await.ok()?;
    let queues = store.jobs().job_queues().await;
    store.close().await;
    Some(queues.ok()?.iter().find(|queue| queue.name == name)?.policy().ok()?.ordering)
}

/// Reports that the event `id` already holds the idempotency key. Fails if an operator has cancelled or discarded
/// that event, because then neither event is delivered.
async fn report_duplicate(settings: &ResolvedConfig, id: Uuid) -> Result<(), Failure> {
    let command = |name: &str| CommandLine::new(name).option("id", id);
    let existing = timeout(LOOKUP_TIMEOUT, find(settings, id)).await.ok().and_then(Result::ok);
    let (noun, deliver, be_delivered) = match existing {
        Some(Some((_, true))) => ("job", "run", "run"),
        _ => ("event", "deliver", "be delivered"),
    };
    if let Some(Some((event, _))) = &existing
        && event.state == EventState::Discarded
    {
        let (state, restore) = (state_label(event), command("failed restore"));
        let retry = if state == state_name(EventState::Discarded) {
            format!(" and then `{}`", command("retry"))
        } else {
            String::new()
        };
        return Err(anyhow!(
            "nothing was inserted: the {state} {noun} {id} holds this idempotency key and will not {be_delivered}. \
             Use another --idempotency-key, or run `{restore}`{retry} to {deliver} that {noun} with its original payload"
        )
        .into());
    }
    out::note("already enqueued: nothing was inserted");
    match existing {
        Some(Some((event, _))) if event.state == EventState::Failed => out::warning(format_args!(
            "the dead letter {id} holds this idempotency key and will not {be_delivered}. Use another \
             --idempotency-key, or run `{}` to {deliver} that {noun} with its original payload",
            command("retry")
        )),
        Some(_) => {}
        // A producer's role can insert events, but cannot read them.
        None => out::note(format_args!(
            "Cannot read the existing event, which may have been cancelled or have failed. To check, run `{}` with \
             a role that can read the outbox.",
            CommandLine::new("show").operand(id)
        )),
    }
    Ok(())
}

/// Returns the row with this id, and whether it is a job.
async fn find(settings: &ResolvedConfig, id: Uuid) -> anyhow::Result<Option<(StoredEvent, bool)>> {
    let store = database::open_lazily(settings).await?;
    let found = store.admin().find(&EventFilter::ids(vec![id]), 1, 1).await;
    // The kind only selects the wording, so a role that cannot read the policies still gets the event.
    let kinds = QueueKinds::load(&*store, settings.configured()).await;
    store.close().await;
    Ok(found?.events.pop().map(|event| {
        let is_job = kinds.is_ok_and(|kinds| kinds.is_job(&event.queue, &event.aggregate_type));
        (event, is_job)
    }))
}

fn warn_about_likely_mistakes(settings: &ResolvedConfig, args: &EnqueueArgs) {
    let (name, configured) = (args.queue.as_str(), settings.queue_names());
    if !configured.is_empty() && !configured.contains(&name) {
        out::warning(format_args!(
            "queue {name:?} is not in this configuration. Make sure that another relay or a worker serves it."
        ));
    }
    match args.aggregate_type.as_deref() {
        None if settings.queues.iter().any(|queue| queue.policy.name == name) => out::warning(format_args!(
            "queue {name:?} has a sink, so no worker will run this job. Use --queue to choose a job queue."
        )),
        Some(KEYLESS_JOB_TYPE) => out::warning(format_args!(
            "the aggregate type {KEYLESS_JOB_TYPE:?} is reserved for jobs without an ordering key. Use another type to run jobs in order."
        )),
        Some(UNIQUE_JOB_TYPE) => out::warning(format_args!(
            "the aggregate type {UNIQUE_JOB_TYPE:?} is reserved for unique jobs. Use --unique, or another type."
        )),
        _ => {}
    }
}

fn event(args: EnqueueArgs) -> anyhow::Result<NewEvent> {
    let event = match args.aggregate_type.zip(args.aggregate_id) {
        Some((aggregate_type, aggregate_id)) => NewEvent::new(aggregate_type, aggregate_id),
        None => NewEvent::keyless(),
    };
    let mut event = event
        .queue(args.queue)
        .headers(args.headers)
        .delay(args.delay.unwrap_or_default())
        .priority(args.priority);
    if let Some(event_type) = args.event_type {
        event = event.event_type(event_type);
    }
    if let Some(destination) = args.destination {
        event = event.destination(destination);
    }
    if let Some(max_retries) = args.max_retries {
        event = event.max_retries(max_retries);
    }
    if let Some(key) = args.idempotency_key {
        event = event.idempotency_key(key);
    }
    if let Some(key) = args.unique {
        event = event.unique_key(key);
    }
    let mut content_type = args.content_type;
    if let Some(payload) = args.payload {
        let bytes = read(&payload)?;
        event = if content_type.as_deref().is_none_or(is_json) {
            event.json_text(json(bytes, &mut content_type)?)
        } else {
            event.bytes(bytes)
        };
    }
    Ok(match content_type {
        Some(content_type) => event.content_type(content_type),
        None => event,
    })
}

/// Decodes a JSON payload. JSON is always sent as UTF-8, so any other charset is removed from `content_type`.
fn json(bytes: Vec<u8>, content_type: &mut Option<String>) -> anyhow::Result<String> {
    let declared = content_type.as_deref().and_then(charset).filter(|encoding| *encoding != UTF_8);
    let text = text::decode(bytes).or_else(|Undecodable { bytes, line }| {
        let text = declared
            .and_then(|encoding| encoding.decode_without_bom_handling_and_without_replacement(&bytes));
        text.map(Cow::into_owned).ok_or_else(|| {
            anyhow!(
                "the JSON payload is not valid UTF-8 (line {line}): set its format or encoding, for example with \
                 --content-type 'application/json; charset=windows-1252'"
            )
        })
    })?;
    if declared.is_some() {
        *content_type = content_type.take().map(|given| without_charset(&given));
    }
    Ok(text)
}

/// Returns the encoding in a media type's `charset` parameter.
fn charset(content_type: &str) -> Option<&'static Encoding> {
    let named = content_type.split(';').find(|parameter| is_charset(parameter))?;
    Encoding::for_label(named.split_once('=')?.1.trim().trim_matches('"').as_bytes())
}

fn without_charset(content_type: &str) -> String {
    content_type.split(';').filter(|parameter| !is_charset(parameter)).collect::<Vec<_>>().join(";")
}

fn is_charset(parameter: &str) -> bool {
    parameter.split_once('=').is_some_and(|(name, _)| name.trim().eq_ignore_ascii_case("charset"))
}

fn read(payload: &str) -> anyhow::Result<Vec<u8>> {
    if payload == "-" {
        return text::read_at_most(std::io::stdin().lock(), MAX_INPUT_BYTES)
            .context("cannot read the payload from standard input (at most 16 MiB are allowed)");
    }
    let Some(file) = payload.strip_prefix('@') else {
        return Ok(payload.as_bytes().to_vec());
    };
    File::open(text::expand_home(file))
        .and_then(|file| text::read_at_most(file, MAX_INPUT_BYTES))
        .with_context(|| format!("cannot read the payload from {file} (at most 16 MiB are allowed)"))
}
