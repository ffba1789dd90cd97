//! `outbox endpoints`: lists customers' webhook endpoints and their health.

use clap::Args;
use outbox_admin::access::unless_blocked;
use outbox_admin::endpoint_list::{EndpointSearch, HEADINGS};

use crate::cli::shared::database;
use crate::cli::shared::failure::Failure;
use crate::cli::shared::out::{self, Format};
use crate::config::ResolvedConfig;

#[derive(Debug, Args)]
pub(crate) struct EndpointsArgs {
    #[command(flatten)]
    search: EndpointSearch,

    /// Maximum number of endpoints to show
    #[arg(long, value_name = "N", default_value_t = 100)]
    limit: u32,

    /// Output format
    #[arg(long, value_name = "FORMAT", default_value = "table")]
    pub(crate) format: Format,
}

/// Runs `outbox endpoints`.
pub(crate) async fn list(settings: &ResolvedConfig, args: &EndpointsArgs) -> Result<(), Failure> {
    let store = database::migrated(settings).await?;
    let list = unless_blocked(&*store, args.search.run(&*store, args.limit)).await?;
    store.close().await;
    match args.format {
        Format::Json => out::json(&list.as_json())?,
        Format::Table => {
            out::table(HEADINGS, &list.rows())?;
            out::instructions(&list.repair_notes());
            list.missed_events_note(&settings.configured()).into_iter().for_each(out::note);
        }
    }
    list.warnings().chain(list.note()).for_each(out::note);
    Ok(())
}
