//! Checks a request for the deliveries that one endpoint has missed.

use std::sync::Arc;

use anyhow::{Context, ensure};
use outbox_store::{Change, Published, QueuePolicy, Store};
use time::OffsetDateTime;

use super::backfill::Backfill;
use super::bulk;
use super::endpoints::require_enabled;
use super::matching::Criteria;
use crate::command_line::CommandLine;
use crate::format::number;
use crate::status::view::Configured;

impl Backfill {
    /// Finds the missing deliveries of the filter's endpoint among the delivered events of the filter's queue. Also returns what the
    /// operator must know before they are created.
    pub async fn select(
        store: &Arc<dyn Store>,
        configured: &Configured,
        criteria: &Criteria,
    ) -> anyhow::Result<(Self, Vec<String>)> {
        let mut sources = criteria.clone();
        let (id, filter) = (sources.filter.endpoint.take().unwrap_or_default(), &criteria.filter);
        let (queue, endpoint) =
            (filter.queue.as_deref().unwrap_or_default(), require_enabled(&**store, &id).await?);
        let feed = configured.feeds_of(&endpoint.queue).find(|feed| feed.source() == queue).with_context(|| {
            format!(
                "the endpoint {id:?} belongs to queue {:?}, which is not a target of queues.{queue}.fan_out or has no sink with \
                 endpoints = true",
                endpoint.queue
            )
        })?;
        let selection = bulk::select(&**store, configured, &Change::Replay, &sources).await?;
        let mut warnings = selection.checks.warnings;
        if let Some((source, target)) = configured.policy(queue).zip(configured.policy(&endpoint.queue))
            && may_have_deleted_deliveries(source, target, filter.since)
        {
            warnings.push(format!(
                "Queue {:?} deletes successful deliveries sooner than queue {queue:?} deletes their events, so the endpoint may get some \
                 events again, with the same webhook-id.",
                target.name
            ));
        }
        let backfill =
            Self::read(Arc::clone(store), &selection.ids, |event| feed.delivery(&endpoint, event)).await?;
        let (matching, named) = (backfill.missing() + backfill.existing, filter.ids.len() as u64);
        ensure!(
            matching >= named,
            "only {} of {} given ids are delivered events that match the endpoint {id:?} and the other filters, so no deliveries were \
             created. Check them with `{}`",
            number(matching),
            number(named),
            CommandLine::new("show ID")
        );
        Ok((backfill, warnings))
    }
}

/// A delivery that retention has deleted cannot be told from one that was never made.
fn may_have_deleted_deliveries(
    source: &QueuePolicy,
    target: &QueuePolicy,
    since: Option<OffsetDateTime>,
) -> bool {
    let reaches_further = since.is_none_or(|since| OffsetDateTime::now_utc() - since > target.keep_for);
    target.published == Published::Delete || (target.keep_for < source.keep_for && reaches_further)
}
