//! Routes each job to the handler for its type, and turns the handler's result into a report.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use futures_util::future::BoxFuture;
use outbox_runtime::jobs::dispatch::ClaimedJob;
use outbox_runtime::jobs::runner::{ACK_NOT_COMMITTED, Executor};
use outbox_schema::JobArgs;
use outbox_store::LogLimit;
use outbox_store::jobs::JobReport;
use outbox_store::stored_error::NO_HANDLER;
use serde::de::DeserializeOwned;
use time::OffsetDateTime;
use tracing::Instrument;

use crate::decode::decode;
use crate::job::{Job, Run};
use crate::job_error::JobError;

/// A job of an unknown type is snoozed until it has this age, so that a rolling deployment does not use up its attempts.
const MAX_UNKNOWN_TYPE_AGE: Duration = Duration::from_hours(1);
const UNKNOWN_TYPE_SNOOZE_INTERVAL: Duration = Duration::from_secs(10);

type HandlerFuture = BoxFuture<'static, Result<(), JobError>>;

/// Decodes a job's payload and starts its handler.
type Handler<S> = Box<dyn Fn(ClaimedJob, Arc<Run>, S) -> Result<HandlerFuture, String> + Send + Sync>;

/// The handlers of one queue, by job type.
pub(crate) struct Handlers<S>(BTreeMap<&'static str, Handler<S>>);

impl<S: Clone + Send + Sync + 'static> Handlers<S> {
    pub(crate) fn new() -> Self {
        Self(BTreeMap::new())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Adds a handler. Returns `false` if its type already had one.
    pub(crate) fn insert<T, F>(&mut self, handler: impl Fn(Job<T>, S) -> F + Send + Sync + 'static) -> bool
    where
        T: JobArgs + DeserializeOwned,
        F: Future<Output = Result<(), JobError>> + Send + 'static,
    {
        let handler: Handler<S> = Box::new(move |job, run, state| {
            let args = decode(&job.event.payload)?;
            Ok(Box::pin(handler(Job::new(args, job, run), state)))
        });
        self.0.insert(T::TYPE, handler).is_none()
    }

    pub(crate) fn into_executor(self, state: S, quoted_schema: Option<Arc<str>>) -> Executor {
        let log_limit = Mutex::new(LogLimit::default());
        Arc::new(move |job, control| {
            if let Some(job_type) = self.recent_unknown_type(&job) {
                if log_limit.lock().unwrap_or_else(PoisonError::into_inner).is_due() {
                    tracing::warn!(id = %job.event.id, r#type = job_type, "snoozing a job of an unknown type");
                }
                let reason = format!("{NO_HANDLER} {job_type:?}");
                let snooze = JobReport::snooze(Some(UNKNOWN_TYPE_SNOOZE_INTERVAL), &reason, false);
                return Box::pin(std::future::ready(snooze));
            }
            #[cfg(not(feature = "opentelemetry"))]
            let span = tracing::info_span!("job", id = %job.event.id, r#type = job.event.event_type, attempt = job.attempt);
            #[cfg(feature = "opentelemetry")]
            let span = crate::trace::job_span(&job);
            let run = Arc::new(Run::new(control, quoted_schema.clone()));
            let started = span.in_scope(|| self.start(job, Arc::clone(&run), state.clone()));
            Box::pin(finish(started, run).instrument(span))
        })
    }

    /// Returns the job's type if it has no handler, and the job is recent enough to wait for a newer worker.
    fn recent_unknown_type<'a>(&self, job: &'a ClaimedJob) -> Option<&'a str> {
        let job_type = job.event.event_type.as_deref().filter(|job_type| !self.0.contains_key(job_type))?;
        (OffsetDateTime::now_utc() - job.event.created_at < MAX_UNKNOWN_TYPE_AGE).then_some(job_type)
    }

    fn start(&self, job: ClaimedJob, run: Arc<Run>, state: S) -> Result<HandlerFuture, String> {
        let problem = match job.event.event_type.as_deref() {
            None => "the job has no type".to_owned(),
            Some(job_type) => match self.0.get(job_type) {
                Some(handler) => return handler(job, run, state),
                None => format!("{NO_HANDLER} {job_type:?}"),
            },
        };
        Err(format!("{problem}; this worker handles {:?}", self.0.keys()))
    }
}

async fn finish(started: Result<HandlerFuture, String>, run: Arc<Run>) -> JobReport {
    // A job that cannot be started is retried, because a newer worker may be able to run it.
    let result = async { started?.await }.await;
    #[cfg(feature = "opentelemetry")]
    crate::trace::record_result(&result);
    match result {
        // Only the database knows whether the ack was committed. If it was, this nack has no effect.
        Ok(()) if run.ack_attempted() => JobError::from(ACK_NOT_COMMITTED).report(),
        Ok(()) => JobReport::Ack { result: None },
        Err(error) => error.report(),
    }
}
