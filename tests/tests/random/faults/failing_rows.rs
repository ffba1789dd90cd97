//! Events and jobs that always fail, and the later rows of their keys.

use anyhow::{Result, ensure};
use outbox_schema::NewEvent;
use outbox_tests::fixture::Fixture;

use super::settings::{FailingRows, Settings};

/// The number of failing rows of each kind.
pub(crate) const ROWS_PER_KIND: u32 = 4;

/// Enqueues rows that fail in each of two ways. Half of them can become dead letters, and the others have too many
/// retries for that. One row of each half gets a follower that would succeed.
pub(crate) async fn enqueue(
    fixture: &mut Fixture,
    kinds: [&dyn Fn() -> Result<NewEvent>; 2],
    follower: impl Fn() -> Result<NewEvent>,
) -> Result<()> {
    let mut rows = Vec::new();
    for (kind, row) in kinds.into_iter().enumerate() {
        for n in 0..ROWS_PER_KIND {
            let (half, max_retries) = if n % 2 == 0 { ("endless", 100_000) } else { ("finite", 2) };
            rows.push(row()?.aggregate("Failing", format!("{half}-{kind}-{n}")).max_retries(max_retries));
        }
    }
    for key in ["endless-0-0", "finite-0-1"] {
        rows.push(follower()?.aggregate("Failing", key));
    }
    fixture.enqueue(rows).await
}

/// Checks that no failing row counts as delivered, and that no follower has overtaken a row that blocks its key.
pub(crate) async fn check(fixture: &mut Fixture, settings: &Settings) -> Result<()> {
    if settings.failing_rows == FailingRows::Never {
        return Ok(());
    }
    let left = "SELECT count(*) FROM outbox_tasks WHERE aggregate_type = 'Failing' AND status <> 'PUBLISHED'";
    let failing = fixture.number(&format!("{left} AND max_retries IS NOT NULL")).await?;
    ensure!(failing == i64::from(2 * ROWS_PER_KIND), "only {failing} rows that always fail are left");
    let followers = fixture.number(&format!("{left} AND max_retries IS NULL")).await?;
    let blocked = if settings.is_ordered { 1 + i64::from(settings.dead_letters_block) } else { 0 };
    ensure!(followers >= blocked, "a row overtook the failing row that blocks its key");
    Ok(())
}
