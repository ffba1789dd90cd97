//! `outbox backlog`: shows a queue's waiting work by type, by key and by tenant, and its retries by error.

use outbox_admin::actions::queues::require_known_queue;
use outbox_admin::command_line::CommandLine;
use outbox_admin::status::backlog::{Backlog, Share, main_tenant};
use outbox_admin::status::backlog_text::describe_history;
use outbox_admin::status::view::View;
use outbox_store::{ChangeKind, EventFilter};

use crate::cli::repair::change_args::QueueArgs;
use crate::cli::shared::database;
use crate::cli::shared::failure::Failure;
use crate::cli::shared::out::{self, Format};
use crate::config::ResolvedConfig;

/// Runs `outbox backlog`.
pub(crate) async fn backlog(settings: &ResolvedConfig, args: &QueueArgs) -> Result<(), Failure> {
    let (store, queue) = (database::migrated(settings).await?, args.queue());
    let view = View::of(&*store, settings.configured()).await?;
    view.require_unlocked()?;
    require_known_queue(&*store, &view.configured, queue).await?;
    let backlog = Backlog::of(store.admin(), &view, queue).await?;
    store.close().await;
    if args.format == Format::Json {
        return out::json(&backlog);
    }
    out::paragraph(0, [vec![backlog.headline(&view)], backlog.caveats()].concat().join(" "))?;
    describe_history(&view, queue).into_iter().try_for_each(|history| out::paragraph(0, history))?;
    print_shares(&backlog, "TYPE", &backlog.types)?;
    print_shares(&backlog, "KEY", &backlog.keys)?;
    print_shares(&backlog, "TENANT", &backlog.tenants)?;
    print_errors(&backlog)
}

/// Prints a table, and the commands for its first row.
fn print_shares(backlog: &Backlog, heading: &str, shares: &[Share]) -> Result<(), Failure> {
    if shares.is_empty() {
        return Ok(());
    }
    let rows: Vec<_> = backlog.rows(shares).into_iter().map(|row| [row.name, row.waiting, row.due]).collect();
    out::line("")?;
    out::table([heading, "WAITING", "DUE"], &rows)?;
    let Some(first) = backlog.main_share(shares) else { return Ok(()) };
    let mut filter = first.subject.filter(&backlog.queue);
    filter.tenant = filter.tenant.or_else(|| first.main_tenant.clone());
    let group = first_group(first.main_tenant.as_deref());
    out::line(format_args!("To list {group}, or to cancel it if that work is unwanted:"))?;
    print_command(&CommandLine::new("list").filter(&filter, None).option("status", "waiting"))?;
    print_command(&CommandLine::for_change(ChangeKind::Cancel).filter(&filter, None))
}

fn print_errors(backlog: &Backlog) -> Result<(), Failure> {
    let Some(first) = backlog.errors.first() else { return Ok(()) };
    let rows = backlog.error_rows().map(|group| {
        let event_type = group.event_type.clone().unwrap_or_else(|| "-".to_owned());
        [group.group_id.clone(), group.figure(), event_type, group.error.lines().take(1).collect()]
    });
    out::line("")?;
    out::table(["GROUP", "RETRYING", "TYPE", "ERROR"], &rows.collect::<Vec<_>>())?;
    let filter = EventFilter {
        queue: Some(backlog.queue.clone()),
        tenant: main_tenant(first.events.iter().map(|event| (event, 1.0))),
        ..EventFilter::default()
    };
    out::line(format_args!("To retry {} now, or to cancel it:", first_group(filter.tenant.as_deref())))?;
    [ChangeKind::RetryNow, ChangeKind::Cancel].into_iter().try_for_each(|change| {
        print_command(&CommandLine::for_change(change).filter(&filter, Some(&first.group_id)))
    })
}

/// Names what the suggested commands select. They spare the other tenants if one has most of the group.
fn first_group(tenant: Option<&str>) -> String {
    tenant.map_or_else(
        || "the first group".to_owned(),
        |name| format!("the first group's work for tenant {name}"),
    )
}

fn print_command(command: &CommandLine) -> Result<(), Failure> {
    out::single_line(format_args!("  $ {command}"))
}
