//! `outbox config show`: prints the effective settings and their sources.

use clap::Subcommand;

use crate::cli::shared::failure::Failure;
use crate::cli::shared::out::{self, Format};
use crate::config::load::LoadedConfig;

#[derive(Debug, Subcommand)]
pub(crate) enum ConfigCommand {
    /// Show every effective setting and its source, with secrets hidden
    Show {
        /// Output format
        #[arg(long, value_name = "FORMAT", default_value = "table")]
        format: Format,
    },
}

/// Runs `outbox config show`.
pub(crate) fn show(loaded: &LoadedConfig, format: Format) -> Result<(), Failure> {
    let entries = loaded.entries();
    match format {
        Format::Json => out::json(&entries)?,
        Format::Table => {
            let rows: Vec<[String; 3]> =
                entries.into_iter().map(|entry| [entry.key, entry.value, entry.from]).collect();
            out::table(["KEY", "VALUE", "SOURCE"], &rows)?;
        }
    }
    for warning in &loaded.warnings {
        out::warning(warning);
    }
    Ok(())
}
