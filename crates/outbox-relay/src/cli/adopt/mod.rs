//! `outbox adopt`: forwards the rows of an application's own table to the outbox.

mod args;
mod debezium;
mod diagnosis;
mod presets;
mod review;

use std::time::Instant;

use anyhow::{Context, Result, bail};
use outbox_store::adoption::{AdoptionStore, Imported, Mapping, SourceTable};
use serde_json::{Value, json};

pub(super) use self::args::AdoptArgs;
use self::diagnosis::forwarded_rows;
pub(super) use self::diagnosis::{TableState, diagnose};
use self::presets::Preset;
use self::review::Review;
use super::failure::Failure;
use super::out::{self, Format};
use super::{announce, database, signals};
use crate::command::CommandLine;
use crate::config::ResolvedConfig;
use crate::operate::format::{counted, events, latency};

/// What the command prints.
enum Output {
    Script(String),
    Result { lines: Vec<String>, json: Value },
}

/// Runs `outbox adopt`.
pub(super) async fn adopt(settings: &ResolvedConfig, args: &AdoptArgs) -> Result<(), Failure> {
    let store = database::migrated(settings).await?;
    announce::database(settings);
    let adoptions = store.adoptions().context("this store does not support adoption")?;
    let adopter = Adopter { adoptions, args, settings };
    let run = async {
        match args.undo {
            true => {
                adopter.undo().await.with_context(|| format!("cannot undo the adoption of {}", args.table))
            }
            false => adopter.adopt(settings.store.engine).await.with_context(|| {
                let preset = args.preset.map(|preset| format!(" with the {} preset", preset.name()));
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
    async fn adopt(&self, engine: &str) -> Result<Output> {
        let (adoptions, args) = (self.adoptions, self.args);
        let table = adoptions.source_table(&args.table).await?;
        let mapping = args.mapping(&table, engine);
        let review = Review { args, table: &table, mapping: &mapping };
        review.check_definition()?;
        if !adoptions.try_mapping(&table, &mapping).await? {
            out::warning(
                "the table has no row to try the mapping on. A row that cannot be mapped fails its INSERT, so test \
                 your producer after the adoption",
            );
        }
        review.warnings().into_iter().for_each(out::warning);
        debezium::warnings(self.settings, &table, &mapping).into_iter().for_each(out::warning);
        if args.sql {
            return Ok(Output::Script(adoptions.adoption_script(&table, &mapping).await?));
        }
        let previous = adoptions.adoptions().await?.into_iter().find(|adoption| adoption.table == table.name);
        if let Some(previous) = previous.as_ref().filter(|previous| previous.options != mapping.options) {
            out::warning(format_args!("these options replace those of the last run: {}", previous.options));
        }
        if args.dry_run {
            return self.dry_run(&review, previous.is_some()).await;
        }
        let imported = adoptions.adopt(&table, &mapping).await?;
        Ok(self.adopted(&table, &mapping, &imported, previous.is_some()))
    }

    async fn dry_run(&self, review: &Review<'_>, is_repeated: bool) -> Result<Output> {
        let Review { table, mapping, .. } = review;
        let Mapping { columns, pending, mark, failed, order_by, .. } = mapping;
        let count = async |condition: Option<&String>| match condition {
            Some(condition) => self.adoptions.count_rows(&table.name, condition).await,
            None => Ok(0),
        };
        let (to_import, started) =
            ([pending.as_ref(), failed.as_ref().filter(|_| !is_repeated)], Instant::now());
        let (backlog, dead_letters) = (count(to_import[0]).await?, count(to_import[1]).await?);
        let search_time = started.elapsed();
        for condition in to_import.into_iter().flatten() {
            review.check_keys(self.adoptions, condition).await?;
        }
        let options = [("pending", pending), ("mark", mark), ("failed", failed), ("order by", order_by)];
        let mut lines = vec![format!("Mapping of {}:", table.name)];
        lines.extend(columns.iter().map(|(column, sql)| format!("  {column} = {sql}")));
        lines.extend(options.iter().filter_map(|(name, sql)| Some(format!("  {name}: {}", sql.as_ref()?))));
        lines.push(format!("Would import {}, and forward new rows.", rows(backlog, dead_letters)));
        if pending.is_some() || failed.is_some() {
            lines.push(format!(
                "Writers wait while these rows are found and copied. Finding them took {}; allow about a second more \
                 per 30,000 rows.",
                latency(search_time)
            ));
        }
        lines.push("Nothing was changed.".to_owned());
        let json =
            json!({ "table": table.name, "dry_run": true, "pending": backlog, "failed": dead_letters });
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
                "Marked {} without importing, because the outbox already has an event with the same id.",
                counted(skipped, "pending row")
            ));
        }
        if is_repeated && mapping.failed.is_some() {
            lines.push(
                "The table was already adopted, and dead letters are imported only on the first run."
                    .to_owned(),
            );
        }
        if let Some(position) = wal_position.as_ref().filter(|_| self.args.preset == Some(Preset::Debezium)) {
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
