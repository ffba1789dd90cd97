//! `outbox sweep`: recovers expired claims, deletes events past retention, and exits.

use std::collections::BTreeMap;
use std::sync::Arc;

use outbox_admin::command_line::CommandLine;
use outbox_admin::format::number;
use outbox_runtime::jobs::policy::Declaration;
use outbox_store::{JobPolicy, QueuePolicy, Store, StoreError};
use outbox_sweeper::Sweeper;

use crate::cli::shared::failure::Failure;
use crate::cli::shared::out::{self, Format};
use crate::cli::shared::{announce, database};
use crate::config::ResolvedConfig;

/// Runs `outbox sweep`.
pub(crate) async fn sweep(settings: &ResolvedConfig, format: Format) -> Result<(), Failure> {
    let store = database::migrated(settings).await?;
    announce::database(settings);
    let (queues, unreadable) = policies(settings, store.as_ref()).await?;
    if queues.is_empty() && unreadable.is_empty() {
        out::warning(format_args!(
            "no queue is configured, so there is nothing to sweep: see `{}`",
            CommandLine::new("config show")
        ));
    }
    store.register_queues(&settings.queue_names()).await?;
    let mut report = Sweeper::new(store.clone(), queues, settings.sweeper()).sweep_once().await;
    report.errors.extend(unreadable);
    store.close().await;
    match format {
        Format::Json => out::json(&report)?,
        Format::Table => {
            let figures = [
                ("expired claims", report.expired_claims),
                ("recovered", report.recovered),
                ("failed", report.failed),
                ("orphans", report.orphans),
                ("purged", report.purged),
            ];
            let rows: Vec<[String; 2]> =
                figures.iter().map(|(name, count)| [(*name).to_owned(), number(*count)]).collect();
            out::table(["RESULT", "COUNT"], &rows)?;
        }
    }
    if report.errors.is_empty() {
        return Ok(());
    }
    Err(anyhow::anyhow!("the sweep is incomplete: {}", report.errors.join("; ")).into())
}

/// Returns the policies of the configured queues and of all job queues in the database, and an error message
/// for each stored policy that is unreadable.
///
/// A stored policy overrides the configuration, because it is the one that the queue's workers follow.
async fn policies(
    settings: &ResolvedConfig,
    store: &dyn Store,
) -> Result<(Vec<Arc<QueuePolicy>>, Vec<String>), StoreError> {
    let pushed = settings.queues.iter().map(|queue| Arc::clone(&queue.policy));
    let declared = settings.job_queues.iter().filter_map(|(name, declaration)| match declaration {
        Declaration::Listed => None,
        Declaration::Bare => Some(Arc::new(JobPolicy::default().for_queue(name))),
        Declaration::Policy(policy) => Some(Arc::new(policy.for_queue(name))),
    });
    let mut policies: BTreeMap<_, _> =
        pushed.chain(declared).map(|policy| (policy.name.clone(), policy)).collect();
    let mut unreadable = Vec::new();
    for queue in store.jobs().job_queues().await? {
        match queue.policy() {
            Ok(policy) => {
                policies.insert(queue.name.clone(), Arc::new(policy.for_queue(&queue.name)));
            }
            Err(error) => {
                policies.remove(&queue.name);
                unreadable.push(error.to_string());
            }
        }
    }
    Ok((policies.into_values().collect(), unreadable))
}
