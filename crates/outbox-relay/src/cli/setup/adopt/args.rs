//! The arguments of `outbox adopt`.

use outbox_admin::adoption::MappingOptions;

use crate::cli::shared::out::Format;

#[derive(Debug, clap::Args)]
#[command(after_help = "\
A trigger copies each new row to the outbox in the writer's transaction, so producers stay unchanged.
Writers wait while existing rows are copied. Running the command again is safe. See docs/migrating.md.
Without a mapping, the command proposes one from the table's columns and rows, and changes nothing.

Examples:
  outbox adopt public.events
  outbox adopt public.outbox_tasks --preset textbook --dry-run
  outbox adopt public.outboxevent --preset debezium
  outbox adopt events --map \"aggregate_type='Order'\" --map aggregate_id=order_id --map payload=body \\
    --pending 'sent_at is null' --mark 'sent_at = current_timestamp'")]
pub(crate) struct AdoptArgs {
    /// The application's table, such as public.outbox
    pub(super) table: String,

    #[command(flatten)]
    pub(crate) options: MappingOptions,

    /// Check the mapping and count the rows, without changing anything
    #[arg(long)]
    pub(super) dry_run: bool,

    /// Print the SQL script instead of running it
    #[arg(long, conflicts_with_all = ["dry_run", "format"])]
    pub(super) sql: bool,

    /// Remove the trigger. Events that were already forwarded stay in the outbox
    #[arg(long, conflicts_with_all = ["preset", "map", "pending", "mark", "delete", "backlog", "failed", "order_by", "dry_run", "sql"])]
    pub(super) undo: bool,

    /// Output format
    #[arg(long, value_name = "FORMAT", default_value = "table")]
    pub(crate) format: Format,
}
