//! `outbox adopt`: forwards the rows of an application's own table to the outbox.

mod args;
mod debezium;
mod sample;

use std::time::Instant;

use anyhow::{Context, Result, anyhow, bail};
use outbox_admin::adoption::{
    Census, MISSED_ROWS, MappingOptions, Preset, Proposal, Review, StatusCount, forwarded_rows,
};
use outbox_admin::command_line::CommandLine;
use outbox_admin::format::{counted, events, latency, number};
use outbox_store::adoption::{AdoptionStore, Imported, Mapping, SourceTable};
use serde_json::{Value, json};

pub(crate) use self::args::AdoptArgs;
use self::sample::Sample;
use crate::cli::shared::failure::Failure;
use crate::cli::shared::out::{self, Format};
use crate::cli::shared::{announce, database, signals};
use crate::config::ResolvedConfig;

/// What the command prints.
enum Output {
    Script(String),
    Result { lines: Vec<String>, json: Value },
}

/// Runs `outbox adopt`.
pub(crate) async fn adopt(settings: &ResolvedConfig, args: &AdoptArgs) -> Result<(), Failure> {
    let store = database::migrated(settings).await?;
    announce::database(settings);
    let adopter = Adopter { adoptions: store.adoptions(), args, settings };
    let run = async {
        match args.undo {
            true => {
                adopter.undo().await.with_context(|| format!("cannot undo the adoption of {}", args.table))
            }
            false => adopter.adopt().await.with_context(|| {
                let preset = args.options.preset.map(|preset| format!(" with the {} preset", preset.name()));
                format!("cannot adopt {}{}", args.table, preset.unwrap_or_default())
            }),
        }
    };
    let outcome = signals::shutdown()?.run_until_cancelled(run).await;
    store.close().await;
    match outcome.context("interrupted: run the command again to complete it")?? {
        Output::Script(sql) => out::line(sql.trim_end()),
        Output::Result { json, .. } if args.format == Format::Json => out::json(&json),
        Output::Result { lines, .. } => lines.iter().try_for_each(out::single_line),
    }
}

struct Adopter<'a> {
    adoptions: &'a dyn AdoptionStore,
    args: &'a AdoptArgs,
    settings: &'a ResolvedConfig,
}

impl Adopter<'_> {
    async fn adopt(&self) -> Result<Output> {
        let (store, args) = (self.adoptions, self.args);
        let table = store.source_table(&args.table).await?;
        let previous = store.adoptions().await?.into_iter().find(|adoption| adoption.table == table.name);
        let mut mapping = args.options.mapping(&table);
        let previous_options =
            previous.as_ref().and_then(|previous| MappingOptions::from_recorded(&previous.options));
        mapping.is_backlog_new = previous_options.is_some_and(|previous| previous.backlog != mapping.backlog);
        let review = Review { store, options: &args.options, table: &table, mapping: &mapping };
        if let Some(misfit) = review.definition_misfit() {
            return Err(self.propose(&table, &misfit).await);
        }
        let has_rows = store.try_mapping(&table, &mapping).await?;
        let census = Census::take(store, &table, &mapping).await?;
        if let Some(misfit) = review.status_misfit(&census) {
            return Err(self.propose(&table, &misfit).await);
        }
        let backlog = mapping.backlog.clone().filter(|_| previous.is_none() || mapping.is_backlog_new);
        let to_import =
            [mapping.pending.clone().or(backlog), mapping.failed.clone().filter(|_| previous.is_none())];
        for condition in to_import.iter().flatten() {
            review.check_keys(condition).await?;
        }
        let sample = Sample::convert(store, self.settings, &table, &mapping).await?;
        // A few invalid rows must not prevent a repair.
        if previous.is_none() {
            sample.check()?;
        }
        review.warnings(&census, has_rows).await?.into_iter().chain(sample.warnings()).for_each(out::warning);
        debezium::warnings(self.settings, &table, &mapping).into_iter().for_each(out::warning);
        if previous.as_ref().is_some_and(|previous| !previous.has_trigger) && to_import[0].is_none() {
            out::warning(MISSED_ROWS);
        }
        if args.sql {
            return Ok(Output::Script(store.adoption_script(&table, &mapping).await?));
        }
        if let Some(previous) = previous.as_ref().filter(|previous| previous.options != mapping.options) {
            out::warning(format_args!("these options replace those of the last run: {}", previous.options));
        }
        if args.dry_run {
            return self.dry_run(&review, &to_import, &census, &sample).await;
        }
        let imported = store.adopt(&table, &mapping).await?;
        Ok(self.adopted(&table, &mapping, &imported, previous.is_some()))
    }

    /// Returns the error for a mapping that does not fit the table, with a better one.
    async fn propose(&self, table: &SourceTable, misfit: &str) -> anyhow::Error {
        match Proposal::derive(self.adoptions, table, &self.args.options).await {
            Ok(proposal) => anyhow!("{misfit}. {proposal}"),
            Err(error) => anyhow!("{misfit}, and reading the table to propose a mapping failed: {error}"),
        }
    }

    /// `to_import` has the conditions for the backlog and the dead letters.
    async fn dry_run(
        &self,
        review: &Review<'_>,
        to_import: &[Option<String>; 2],
        census: &Census,
        sample: &Sample,
    ) -> Result<Output> {
        let Review { table, mapping, .. } = review;
        let count = async |condition: Option<&String>| match condition {
            Some(condition) => self.adoptions.count_rows(&table.name, condition).await,
            None => Ok(0),
        };
        let started = Instant::now();
        let (backlog, dead_letters) =
            (count(to_import[0].as_ref()).await?, count(to_import[1].as_ref()).await?);
        let search_time = started.elapsed();
        let mut lines = vec![format!("Mapping of {}:", table.name)];
        lines.extend(mapping.columns.iter().map(|(column, sql)| format!("  {column} = {sql}")));
        let Mapping { pending, mark, backlog: first_rows, failed, order_by, .. } = mapping;
        let options = [
            ("pending", pending),
            ("mark", mark),
            ("backlog", first_rows),
            ("failed", failed),
            ("order by", order_by),
        ];
        lines.extend(options.iter().filter_map(|(name, sql)| Some(format!("  {name}: {}", sql.as_ref()?))));
        lines.extend((!census.counts.is_empty()).then(|| format!("Rows by {}:", census.column)));
        lines.extend(census.counts.iter().map(|count| {
            format!("  {}: {} ({})", count.value(), number(count.rows), count.treatment.name())
        }));
        let invalid = sample.errors.len() as u64;
        lines.push(format!(
            "Converted a sample of {} to messages, with {}.",
            counted(sample.size, "row"),
            counted(invalid, "error")
        ));
        let deletes =
            if self.args.options.delete { " Pending rows would be deleted from the table." } else { "" };
        lines.push(format!("Would import {}, and forward new rows.{deletes}", rows(backlog, dead_letters)));
        if to_import.iter().any(Option::is_some) {
            lines.push(format!(
                "Writers wait while these rows are found and copied. Finding them took {}; allow about a second more \
                 per 20,000 rows.",
                latency(search_time)
            ));
        }
        lines.push("Nothing was changed.".to_owned());
        let status = |count: &StatusCount| json!({ "status": count.status, "rows": count.rows, "treated_as": count.treatment.name() });
        let json = json!({
            "table": table.name,
            "dry_run": true,
            "pending": backlog,
            "failed": dead_letters,
            "statuses": census.counts.iter().map(status).collect::<Vec<_>>(),
            "sampled": sample.size,
            "invalid": invalid,
        });
        Ok(Output::Result { lines, json })
    }

    fn adopted(
        &self,
        table: &SourceTable,
        mapping: &Mapping,
        imported: &Imported,
        is_repeated: bool,
    ) -> Output {
        let Imported { pending, failed, marked, wal_position, .. } = imported;
        let skipped = marked.saturating_sub(*pending);
        let mut lines = vec![format!(
            "Adopted {}: imported {}. Forwarding {}.",
            table.name,
            rows(*pending, *failed),
            forwarded_rows(mapping.pending.as_deref())
        )];
        if skipped > 0 {
            lines.push(format!(
                "Did not import {}, because the outbox already has an event with the same id and content.",
                counted(skipped, "pending row")
            ));
        }
        if is_repeated && mapping.failed.is_some() {
            lines.push(
                "The table was already adopted, and dead letters are imported only on the first run."
                    .to_owned(),
            );
        }
        if let Some(position) =
            wal_position.as_ref().filter(|_| self.args.options.preset == Some(Preset::Debezium))
        {
            lines.push(format!(
                "WAL position: {position}. Stop Debezium once its slot's confirmed_flush_lsn has passed it."
            ));
        }
        let json = json!({
            "table": table.name,
            "dry_run": false,
            "pending": pending,
            "failed": failed,
            "skipped": skipped,
            "wal_position": wal_position,
        });
        Output::Result { lines, json }
    }

    /// Debezium misses every event that commits before its replication slot is ready.
    async fn warn_about_new_slots(&self) {
        let is_new =
            "where slot_type = 'logical' and database = current_database() and confirmed_flush_lsn is null";
        // The view does not exist on SQLite.
        let slots =
            self.adoptions.select("pg_replication_slots", &["slot_name"], is_new).await.unwrap_or_default();
        for slot in slots.into_iter().flatten().flatten() {
            out::warning(format_args!(
                "the replication slot {slot} is still being created, because it waits for older transactions. It misses \
                 the rows that commit until then. If it replaces the relay, adopt the table again now"
            ));
        }
    }

    async fn undo(&self) -> Result<Output> {
        let typed = &self.args.table;
        let adopted: Vec<String> =
            self.adoptions.adoptions().await?.into_iter().map(|adoption| adoption.table).collect();
        // The table may no longer exist.
        let names = match self.adoptions.source_table(typed).await {
            Ok(table) => vec![table.name],
            Err(_) => vec![typed.clone(), format!("public.{typed}")],
        };
        let Some(name) = names.iter().find(|name| adopted.contains(name)) else {
            bail!(
                "it is not adopted (adopted tables: {})",
                if adopted.is_empty() { "none".into() } else { adopted.join(", ") }
            );
        };
        self.warn_about_new_slots().await;
        self.adoptions.undo_adoption(name).await?;
        let tasks = self.adoptions.tasks_table();
        let count = async |condition| {
            self.adoptions
                .count_rows(&tasks, condition)
                .await
                .context("the trigger was removed, but counting events failed")
        };
        let (waiting, failed) = (count("settled_at is null").await?, count("failed_at is not null").await?);
        let mut lines = vec![
            format!("Removed the trigger from {name}. New rows are no longer forwarded."),
            format!(
                "The outbox has {} left to deliver and {}, in all queues.",
                events(waiting),
                counted(failed, "dead letter")
            ),
        ];
        if waiting > 0 {
            lines.push(format!(
                "Keep the relay running until `{}` shows none waiting.",
                CommandLine::new("status")
            ));
        }
        if failed > 0 {
            lines.push("If you adopt the table again, add `--failed false` so that no dead letter is imported twice.".to_owned());
        }
        Ok(Output::Result { lines, json: json!({ "table": name, "undelivered": waiting, "failed": failed }) })
    }
}

fn rows(pending: u64, failed: u64) -> String {
    format!("{} and {}", counted(pending, "pending row"), counted(failed, "dead letter"))
}
