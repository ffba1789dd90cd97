use anyhow::ensure;
use outbox_tests::postgres::{Options, until_true};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use super::super::cursor::Cursor;
use super::*;
use crate::source::Contents;

/// Plays random steps of three writers and two readers, and compares each read with a scan of the whole table. `damage` changes a
/// reader's cursor before it is used.
async fn play(seed: u64, damage: fn(&mut Cursor)) -> Result<Result<(), String>> {
    const TRANSACTION_STEPS: [&str; 6] =
        ["BEGIN", "BEGIN", "BEGIN; SAVEPOINT s", "COMMIT", "COMMIT", "ROLLBACK"];
    let (mut rng, mut fixture) = (StdRng::seed_from_u64(seed), Fixture::new().await?);
    let mut writers = [fixture.connect().await?, fixture.connect().await?, fixture.connect().await?];
    let mut readers = [open(&fixture.url, "public"), open(&fixture.url, "public")];
    for step in 0..400 {
        let (writer, reader) = (&mut writers[rng.random_range(0..3)], &mut readers[rng.random_range(0..2)]);
        let scan = sqlx::query_as("SELECT seq, inserted_us, held FROM outbox_tasks ORDER BY seq");
        let table: Vec<(i64, i64, bool)> = scan.fetch_all(&mut fixture.db).await?;
        let rows = |is_held: bool, limit: usize| -> Vec<_> {
            let rows = table.iter().filter(|row| row.2 == is_held).take(limit);
            rows.map(|&(seq, inserted_us, _)| RowKey { seq, inserted_us }).collect()
        };
        reader.cursor.iter_mut().for_each(damage);
        let limit = rng.random_range(0..8);
        let is_right = match rng.random_range(0..12) {
            0..3 => run(writer, TRANSACTION_STEPS[rng.random_range(0..6)]).await.map(|()| true)?,
            // A job without a key keeps its seq, however late it commits.
            3 => run(writer, &insert("a").replace("Order", "outbox-job")).await.map(|()| true)?,
            4 => run(writer, &insert("a")).await.map(|()| true)?,
            5 => reader.delete(&rows(rng.random_ratio(1, 4), limit)).await.map(|()| true)?,
            6 => {
                let is_held = rng.random_ratio(3, 4);
                let rows = rows(!is_held, limit);
                reader.set_held(&rows, is_held, 0, 0).await? != rows.is_empty()
            }
            7 => {
                (without_full_scan(reader).look().await? == Contents::UnmarkedRows)
                    != rows(false, 1).is_empty()
            }
            8 => {
                without_full_scan(reader).extent().await?.first_unmarked
                    == rows(false, 1).pop().map(|row| row.seq)
            }
            _ => unmarked(reader, limit).await?.into_iter().map(|(row, _)| row).eq(rows(false, limit)),
        };
        if !is_right {
            return Ok(Err(format!(
                "step {step} with OUTBOX_TEST_SEED={seed} differs from a scan of {table:?}"
            )));
        }
    }
    Ok(Ok(()))
}

#[tokio::test]
async fn no_schedule_loses_a_row_behind_the_cursor() -> Result<()> {
    for seed in (outbox_tests::seed()..).take(if outbox_tests::is_long_run() { 50 } else { 5 }) {
        assert_eq!(play(seed, |_| {}).await?, Ok(()));
    }
    Ok(())
}

#[tokio::test]
async fn the_schedules_detect_a_cursor_that_lacks_a_part() -> Result<()> {
    let damages: [(_, fn(&mut Cursor)); 3] = [
        ("open transactions", |cursor| cursor.open.clear()),
        ("position", |cursor| cursor.position = None),
        ("xmax", |cursor| cursor.xmax = i64::MAX.to_string()),
    ];
    for (part, damage) in damages {
        let mut seed = 1;
        while play(seed, damage).await?.is_ok() {
            seed += 1;
            ensure!(seed <= 20, "no schedule needs the cursor's {part}");
        }
    }
    Ok(())
}

#[tokio::test]
async fn subtransactions_and_prepared_transactions_are_found_when_they_commit() -> Result<()> {
    let settings = vec!["max_prepared_transactions=1".to_owned()];
    let server = Postgres::start(Options { fsync: false, settings, ..Options::installed()? })?;
    let mut fixture = Fixture::on(&server).await?;
    let mut nested = fixture.connect().await?;
    fixture.run("DROP TRIGGER outbox_commit_order ON outbox_tasks").await?;
    // More than 64 subtransactions overflow the server's list of them.
    run(&mut nested, &format!("BEGIN; {}{}", "SAVEPOINT s;".repeat(70), insert("nested"))).await?;
    fixture.run(&format!("BEGIN; {} PREPARE TRANSACTION 'late'", insert("prepared"))).await?;
    fixture.run(&insert("a")).await?;
    for (commit, expected) in [("", "a"), ("COMMIT", "nested"), ("COMMIT PREPARED 'late'", "prepared")] {
        run(&mut nested, commit).await?;
        assert_eq!(take(&mut fixture.source).await?, [expected]);
        assert!(take(&mut fixture.source).await?.is_empty());
    }
    Ok(())
}

#[tokio::test]
async fn restored_rows_are_found_by_a_full_scan_and_keep_their_marks_ahead() -> Result<()> {
    let mut fixture = Fixture::new().await?;
    let restore = |seq: i64, held: bool| {
        format!(
            "INSERT INTO outbox_tasks (aggregate_type, aggregate_id, seq, held, xid) OVERRIDING SYSTEM VALUE
             VALUES ('Order', 'a', {seq}, {held}, '3');"
        )
    };
    assert_eq!(fixture.source.look().await?, Contents::Empty);
    fixture.run(&(restore(10, true) + &restore(20, false))).await?;
    fixture.source.cursor.as_mut().unwrap().full_scan_due = Instant::now();
    assert_eq!(fixture.source.look().await?, Contents::UnmarkedRows);
    for (sql, highest_held) in [(String::new(), 10), (restore(30, true) + &restore(40, false), 30)] {
        fixture.run(&sql).await?;
        let page = without_full_scan(&mut fixture.source).unmarked(9).await?.unwrap();
        assert_eq!((page.highest_held.map(|row| row.seq), page.rows[0].key.seq), (Some(highest_held), 20));
    }
    Ok(())
}

#[tokio::test]
async fn rows_with_the_same_seq_are_told_apart() -> Result<()> {
    let mut fixture = Fixture::new().await?;
    for key in ["a", "b", "c"] {
        fixture.run(&format!("SELECT setval('outbox_tasks_seq_seq', 1, false); {}", insert(key))).await?;
    }
    let rows = Vec::from_iter(unmarked(&mut fixture.source, 9).await?.into_iter().map(|(row, _)| row));
    assert_eq!(fixture.source.bodies(&rows).await?.len(), 3);
    fixture.source.delete(&[rows[0], rows[2]]).await?;
    assert_eq!(take(&mut fixture.source).await?, ["b"]);
    Ok(())
}

/// Returns the pages of the source's tables and indexes that a poll with ten rows uses.
async fn pages_of_a_poll(fixture: &mut Fixture) -> Result<i64> {
    const OTHERS_HAVE_LEFT: &str = "NOT EXISTS (SELECT FROM pg_stat_activity WHERE datname = current_database() AND application_name = 'outbox')";
    const PAGES: &str = "SELECT sum(heap_blks_hit + heap_blks_read + idx_blks_hit + idx_blks_read)::bigint FROM pg_statio_user_tables";
    let mut totals = Vec::new();
    // The first poll reaches the current end of each table. A session reports its statistics when it ends.
    for _ in 0..2 {
        let source = &mut fixture.source;
        source.send("INSERT INTO {schema}.outbox_tasks (aggregate_type, aggregate_id) SELECT 'Order', generate_series(1, 10)", &[]).await?;
        assert_eq!(without_full_scan(source).look().await?, Contents::UnmarkedRows);
        let rows = Vec::from_iter(unmarked(source, 1000).await?.into_iter().map(|(row, _)| row));
        assert!(source.set_held(&rows[5..], true, 0, 0).await?);
        source.delete(&rows).await?;
        assert!(unmarked(source, 1000).await?.is_empty());
        source.pool.close().await;
        until_true(&mut fixture.db, OTHERS_HAVE_LEFT).await?;
        if fixture.db.server_version_num() < Some(150_000) {
            // Such a server reuses its file of statistics for half a second.
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
        totals.push(sqlx::query_scalar::<_, i64>(PAGES).fetch_one(&mut fixture.db).await?);
    }
    Ok(totals[1] - totals[0])
}

#[tokio::test]
async fn the_page_reads_of_a_poll_stay_flat_beside_an_old_snapshot() -> Result<()> {
    let mut fixture = Fixture::new().await?;
    let mut old = fixture.connect().await?;
    run(&mut old, "BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT 1").await?;
    let mut pages = Vec::new();
    for rows in [2000, 100_000] {
        let churn = format!(
            "INSERT INTO public.outbox_tasks (aggregate_type, aggregate_id, held) SELECT 'outbox-job', n, n % 2 = 0 FROM generate_series(1, {rows}) AS n;
             DELETE FROM public.outbox_tasks;
             DO $$ BEGIN FOR n IN 1..{rows} / 50 LOOP UPDATE public.outbox_reader SET holder = repeat('x', 1000); END LOOP; END $$;
             UPDATE public.outbox_reader SET holder = NULL"
        );
        let mut writer = PgConnection::connect(&format!("{}?application_name=outbox", fixture.url)).await?;
        run(&mut writer, &churn).await?;
        writer.close().await?;
        pages.push(pages_of_a_poll(&mut fixture).await?);
    }
    // Each index gains a level. A single full scan would read more than 500 pages.
    assert!(pages[0] > 0 && pages[1] < pages[0] + 150, "{pages:?}");
    Ok(())
}
