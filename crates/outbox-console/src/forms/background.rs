//! Runs a bulk action beyond the end of its request.

use std::time::Duration;

use outbox_admin::actions::runner::{Plan, Runner};
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;

use super::question::Outcome;
use crate::pages::audit;
use crate::request::ConsoleRequest;
use crate::views::render::PageError;

/// How long a request waits for its action to be recorded. After that, the audit log is shown instead.
const START_TIMEOUT: Duration = Duration::from_secs(10);

/// How long a request waits for its action to finish. The page of a slower action shows its progress.
const RESULT_TIMEOUT: Duration = Duration::from_secs(1);

/// Starts an action, which continues after the response is sent.
pub(crate) async fn run_in_background(console: &ConsoleRequest, plan: Plan) -> Result<Outcome, PageError> {
    let (own, is_resumed) = (console.clone(), matches!(plan, Plan::Resume(..)));
    let started = tokio::spawn(async move {
        let runner = Runner::start(own.store.admin(), plan).await.inspect_err(log_failure)?;
        let no = runner.action().no;
        if is_resumed {
            tracing::info!(action = no, user = own.operator(), "action resumed in the web console");
        }
        let run = async move {
            runner
                .run(own.store.admin(), &CancellationToken::new(), &|_, _| {})
                .await
                .inspect_err(log_failure)
        };
        anyhow::Ok((no, tokio::spawn(run)))
    });
    let Ok(started) = timeout(START_TIMEOUT, started).await else {
        return Ok(Outcome::Done("/audit".to_owned()));
    };
    let (no, run) = started.map_err(anyhow::Error::from)??;
    // The action's page reports the result, including an error.
    let _ = timeout(RESULT_TIMEOUT, run).await;
    Ok(Outcome::Done(audit::path(no)))
}

fn log_failure(error: &anyhow::Error) {
    tracing::warn!(error = %format!("{error:#}"), "web console action failed");
}
