//! The options of `outbox adopt` that describe a mapping.

use std::ffi::OsString;

use clap::Parser;
use outbox_store::adoption::{COLUMNS, Mapping, SourceTable};

use super::presets::Preset;
use crate::command_line::{CommandLine, decode_arguments};
use outbox_runtime::hints::suggestion;

const MAPPING_HEADING: &str = "Mapping";

// The options that are recorded with an adoption. A doc comment would replace the command's description.
#[derive(Clone, Debug, clap::Args)]
pub struct MappingOptions {
    /// Start with the mapping of a common table layout. The other options override it
    #[arg(long, value_name = "NAME", help_heading = MAPPING_HEADING)]
    pub preset: Option<Preset>,

    /// Compute an event column from the table's columns (repeatable). An empty SQL removes the preset's mapping
    #[arg(long, value_name = "COLUMN=SQL", value_parser = column_and_sql, help_heading = MAPPING_HEADING)]
    pub map: Vec<(&'static str, String)>,

    /// The condition for rows to deliver [default: every new row, and no existing one]
    #[arg(long, value_name = "SQL", help_heading = MAPPING_HEADING)]
    pub pending: Option<String>,

    /// The SET list that marks a forwarded row, so that it is no longer pending
    #[arg(long, value_name = "SQL", help_heading = MAPPING_HEADING)]
    pub mark: Option<String>,

    /// Delete each forwarded row instead of marking it. Without --pending, this delivers all existing rows
    #[arg(long, conflicts_with = "mark", help_heading = MAPPING_HEADING)]
    pub delete: bool,

    /// The condition for existing rows to deliver once, if your poller keeps an offset instead of marking rows
    #[arg(long, value_name = "SQL", conflicts_with_all = ["pending", "mark", "delete"], help_heading = MAPPING_HEADING)]
    pub backlog: Option<String>,

    /// The condition for existing rows to import as dead letters, on the first run only
    #[arg(long, value_name = "SQL", help_heading = MAPPING_HEADING)]
    pub failed: Option<String>,

    /// The order of existing rows [default: a serial column or the rowid, or else the primary key]
    #[arg(long, value_name = "SQL", help_heading = MAPPING_HEADING)]
    pub order_by: Option<String>,
}

fn column_and_sql(text: &str) -> Result<(&'static str, String), String> {
    let (name, sql) = text.split_once('=').ok_or("use the form COLUMN=SQL, such as payload=body")?;
    match COLUMNS.into_iter().find(|column| *column == name.trim()) {
        Some(column) => Ok((column, sql.trim().to_owned())),
        None => Err(format!("{name:?} is not an event column: {}", suggestion(name, &COLUMNS))),
    }
}

impl MappingOptions {
    /// Returns a usage error that clap cannot detect, because it depends on the preset.
    pub fn usage_error(&self) -> Option<&'static str> {
        let MappingOptions { preset, pending, mark, delete, .. } = self;
        (pending.is_some() != mark.is_some() && !delete && preset.and_then(Preset::statuses).is_none()).then_some(
            "--pending and --mark require each other: --pending selects the rows to deliver, and --mark changes \
             them so that they are not delivered again. To delete them instead, use --delete",
        )
    }

    /// Parses [`Mapping::options`]. Returns `None` if a later release has recorded an option that this one lacks.
    pub fn from_recorded(recorded: &str) -> Option<Self> {
        #[derive(Parser)]
        #[command(no_binary_name = true)]
        struct Recorded {
            #[arg(long = "percent-encoded")]
            _percent_encoded: bool,
            #[command(flatten)]
            options: MappingOptions,
        }
        let words = decode_arguments(shlex::split(recorded)?.into_iter().map(OsString::from));
        Recorded::try_parse_from(words).ok().map(|recorded| recorded.options)
    }

    /// Returns whether an option, and not just the preset, determines which rows are delivered.
    pub(super) fn selects_rows(&self) -> bool {
        self.pending.is_some() || self.delete || self.backlog.is_some()
    }

    /// Returns the preset's mapping, with the other options applied.
    pub fn mapping(&self, table: &SourceTable) -> Mapping {
        let mut mapping = self.preset.map(|preset| preset.mapping(table)).unwrap_or_default();
        for (column, sql) in &self.map {
            // An event has only one payload.
            mapping
                .columns
                .retain(|other, _| other.trim_end_matches("_bytes") != column.trim_end_matches("_bytes"));
            mapping.columns.extend((!sql.is_empty()).then(|| (*column, sql.clone())));
        }
        mapping.pending = self.pending.clone().or(mapping.pending);
        mapping.mark = self.mark.clone().or(mapping.mark);
        mapping.failed = self.failed.clone().or(mapping.failed);
        if self.delete {
            let all_but_failed = mapping.failed.as_ref().map(|failed| format!("({failed}) is not true"));
            mapping.pending = mapping.pending.or(all_but_failed).or_else(|| Some("true".to_owned()));
            mapping.mark = None;
        }
        if self.backlog.is_some() {
            (mapping.pending, mapping.mark, mapping.backlog) = (None, None, self.backlog.clone());
        }
        mapping.order_by =
            self.order_by.clone().or_else(|| table.insertion_order.clone()).or(mapping.order_by);
        mapping.options = self.command().recorded();
        mapping
    }

    /// Returns the command with these options, but without the table.
    pub fn command(&self) -> CommandLine {
        CommandLine::new("adopt")
            .options("preset", self.preset.map(Preset::name))
            .options("map", self.map.iter().map(|(column, sql)| format!("{column}={sql}")))
            .options("pending", &self.pending)
            .options("mark", &self.mark)
            .flag("delete", self.delete)
            .options("backlog", &self.backlog)
            .options("failed", &self.failed)
            .options("order-by", &self.order_by)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn recorded_options_are_parsed_back() {
        let options = MappingOptions::from_recorded("--preset jobs --map 'queue=-a' --delete").unwrap();
        for pending in ["status = 'it''s'", "-1 = a\n  and `b`"] {
            let recorded =
                MappingOptions { pending: Some(pending.to_owned()), ..options.clone() }.command().recorded();
            let parsed = MappingOptions::from_recorded(&recorded).unwrap();
            assert_eq!((parsed.pending.as_deref(), parsed.command().recorded()), (Some(pending), recorded));
        }
        assert!(MappingOptions::from_recorded("--unknown").is_none());
    }
}
