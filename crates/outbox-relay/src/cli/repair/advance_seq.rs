//! `outbox advance-seq`: advances the counter that assigns `seq`, so that a restored database reuses no value.

use anyhow::Context;
use clap::builder::RangedI64ValueParser;
use outbox_admin::action_kind::ActionKind;
use outbox_admin::actions::bulk;
use outbox_store::SeqAdvance;
use serde_json::json;

use crate::cli::shared::failure::Failure;
use crate::cli::shared::out::{self, Format};
use crate::cli::shared::{announce, database};
use crate::config::ResolvedConfig;

#[derive(Debug, clap::Args)]
#[command(
    group = clap::ArgGroup::new("amount").args(["by", "to"]).required(true),
    after_help = "\
Run this after a restore or failover, before applications write again. It never lowers the counter, and cannot be undone.
If you restore the same backup twice, the same --by gives the same result. Use a larger margin the second time.

Examples:
  outbox advance-seq --by 1000000
  outbox advance-seq --to 1200000"
)]
pub(crate) struct AdvanceSeqArgs {
    /// Skip this many values. Choose more than the number of events that the restore may have lost
    #[arg(long, value_name = "MARGIN", value_parser = amount(), allow_negative_numbers = true)]
    by: Option<i64>,

    /// Raise the counter to at least N, so that new events get a higher seq
    #[arg(long, value_name = "N", value_parser = amount(), allow_negative_numbers = true)]
    to: Option<i64>,

    /// Output format
    #[arg(long, value_name = "FORMAT", default_value = "table")]
    pub(crate) format: Format,
}

fn amount() -> RangedI64ValueParser<i64> {
    clap::value_parser!(i64).range(1..=SeqAdvance::MAX)
}

/// Runs `outbox advance-seq`.
pub(crate) async fn advance_seq(settings: &ResolvedConfig, args: &AdvanceSeqArgs) -> Result<(), Failure> {
    let (advance, options) = match (args.by, args.to) {
        (Some(margin), _) => (SeqAdvance::By(margin), format!("--by {margin}")),
        (None, Some(value)) => (SeqAdvance::To(value), format!("--to {value}")),
        (None, None) => unreachable!("clap requires --by or --to"),
    };
    let store = database::migrated(settings).await?;
    announce::database(settings);
    let admin = store.admin();
    let (previous, seq) = admin.advance_seq(advance).await.context("cannot advance the seq counter")?;
    let action = admin
        .begin_action(&bulk::operator_name(), ActionKind::AdvanceSeq.name(), &options)
        .await
        .with_context(|| {
            format!("the seq counter is now at {seq}, but the audit log entry could not be written")
        })?;
    store.close().await;
    match args.format {
        Format::Json => out::json(&json!({ "previous": previous, "seq": seq, "action": action })),
        Format::Table if seq == previous => out::line(format_args!("The seq counter is already at {seq}")),
        Format::Table => out::line(format_args!("Advanced the seq counter from {previous} to {seq}")),
    }
}
