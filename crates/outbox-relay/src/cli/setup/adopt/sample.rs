//! Converts a sample of a table's rows as delivery would, in order to find events that would become dead letters.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use anyhow::{Result, bail};
use outbox_admin::format::counted;
use outbox_runtime::jobs::dispatch::unset_empty;
use outbox_sinks::Sink;
use outbox_sinks::internal::InternalSink;
use outbox_store::adoption::{AdoptionStore, Mapping, SourceTable};
use outbox_store::{Event, StoreError};

use crate::config::ResolvedConfig;
use crate::config::sink_kind::SinkKind;
use crate::encode::encode;
use crate::settings::{EnvelopeFormat, ResolvedQueue};

/// The result of converting a sample.
#[derive(Default)]
pub(super) struct Sample {
    pub(super) size: u64,
    /// Why each invalid event cannot be delivered.
    pub(super) errors: Vec<String>,
    /// The events' queues that the configuration lacks.
    unknown_queues: BTreeSet<String>,
    sinks: BTreeMap<String, Option<Arc<dyn InternalSink>>>,
    /// The database's error for a sample of rows that are not imported.
    old_row_error: Option<String>,
}

impl Sample {
    /// Converts rows that would be imported. If there are none, it converts others, which resemble future rows.
    pub(super) async fn convert(
        store: &dyn AdoptionStore,
        settings: &ResolvedConfig,
        table: &SourceTable,
        mapping: &Mapping,
    ) -> Result<Self, StoreError> {
        let mut sample = Self::default();
        for (index, condition) in mapping.sample_conditions().enumerate() {
            let is_imported = index == 0 && mapping.replaces_poller();
            match store.sample_events(table, mapping, &condition).await {
                Ok(events) => {
                    events.into_iter().for_each(|(queue, event)| sample.add(settings, queue, event));
                }
                Err(StoreError::Unfit(error)) if !is_imported => sample.old_row_error = Some(error),
                Err(error) => return Err(error),
            }
            if sample.size > 0 {
                break;
            }
        }
        Ok(sample)
    }

    fn add(&mut self, settings: &ResolvedConfig, queue: String, mut event: Event) {
        unset_empty(&mut event);
        let route = settings.queues.iter().find(|route| route.policy.name == queue);
        let sink = route.and_then(|route| settings.sinks.get(&route.sink));
        let encoding_error =
            encode(sink.map_or(EnvelopeFormat::Raw, |sink| sink.envelope.clone()), None, &queue, &event)
                .err();
        let destination_error = || {
            let (route, SinkKind::Standalone(spec)) = (route?, &sink?.kind) else { return None };
            // A sink may need secrets that this command lacks.
            let built = self
                .sinks
                .entry(route.sink.clone())
                .or_insert_with(|| spec.build(&route.sink).ok().map(Sink::into_internal));
            destination_error(route, built.as_deref()?, &event)
        };
        let error = encoding_error.map(|error| error.0).or_else(destination_error);
        self.errors.extend(error);
        self.size += 1;
        // A configuration without any queue is probably not that of the relay.
        let known = settings.queue_names();
        if !known.is_empty() && !known.contains(&queue.as_str()) {
            self.unknown_queues.insert(queue);
        }
    }

    /// Rejects a mapping that turns every row into a dead letter.
    pub(super) fn check(&self) -> Result<()> {
        match self.errors.first() {
            Some(error) if self.errors.len() as u64 == self.size => {
                bail!("every row in a sample of {} would become a dead letter: {error}", self.size)
            }
            _ => Ok(()),
        }
    }

    pub(super) fn warnings(&self) -> impl Iterator<Item = String> {
        let invalid = self.errors.first().map(|error| {
            let rows = counted(self.errors.len() as u64, "row");
            format!("{rows} in a sample of {} would become a dead letter: {error}", self.size)
        });
        let old_row = self.old_row_error.as_ref().map(|error| {
            format!(
                "an earlier row cannot be mapped, and a new row like it would fail its transaction: {error}"
            )
        });
        let queues = self.unknown_queues.iter().map(|queue| {
            format!("rows go to the queue {queue:?}, which is not in this configuration. They wait until a relay or worker serves it")
        });
        invalid.into_iter().chain(old_row).chain(queues)
    }
}

/// Returns why the event's own values give it an invalid destination. A mistake in the configuration makes no dead letter.
fn destination_error(route: &ResolvedQueue, sink: &dyn InternalSink, event: &Event) -> Option<String> {
    if let Some(own) = event.destination.as_deref().filter(|own| !own.is_empty()) {
        return sink.validate_destination(own).err();
    }
    let (queue, template) = (&route.policy.name, route.template().ok()??);
    let error = match template.render(queue, event) {
        Ok(destination) => sink.validate_destination(&destination).err(),
        Err(error) => sink.needs_destination().then_some(error),
    };
    error.filter(|_| template.is_event_at_fault(queue, event, sink))
}
