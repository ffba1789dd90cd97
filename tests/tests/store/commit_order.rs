//! Tests that `seq` follows the order of commits on PostgreSQL. Each test runs its transactions' statements one at a time, so a
//! writer that waited for another would fail with a lock timeout.

use anyhow::Result;
use outbox_store::Store;
use outbox_tests::cli::{connect, sql};
use outbox_tests::postgres::{shared, until_true};
use sqlx::PgConnection;

use crate::copies::store;
use crate::id_offset::upgraded;

/// In these scripts, `?` stands for the event's label.
const INSERT: &str =
    "insert into outbox_tasks (aggregate_type, aggregate_id, event_type) values ('Order', 'k', '?')";

pub(super) struct Outbox {
    pub(super) url: String,
    pub(super) db: PgConnection,
}

impl Outbox {
    pub(super) async fn new() -> Result<Self> {
        Self::open(shared().create_migrated_database().await?).await
    }

    pub(super) async fn open(url: String) -> Result<Self> {
        Ok(Self { db: connect(&url).await?, url })
    }

    async fn session(&self, script: &str) -> Result<PgConnection> {
        let mut db = connect(&self.url).await?;
        sql(&mut db, &format!("set lock_timeout = '1min'; {script}")).await?;
        Ok(db)
    }

    async fn begin(&self, label: &str) -> Result<PgConnection> {
        self.session(&format!("begin; {}", event(label))).await
    }

    /// Runs `write` for `b` and then for `a`, but commits `a` first.
    pub(super) async fn overtake(&self, write: &str, commit: &str) -> Result<()> {
        let mut b = self.session(&format!("begin; {}", write.replace('?', "b"))).await?;
        let mut a = self.session(&format!("begin; {}", write.replace('?', "a"))).await?;
        sql(&mut a, commit).await?;
        sql(&mut b, commit).await
    }

    /// Returns the labels in the order of `seq`, and deletes the events.
    async fn take_order(&mut self) -> Result<String> {
        let order = "with deleted as (delete from outbox_tasks returning *)
            select string_agg(event_type, ' ' order by aggregate_id, seq) from deleted";
        Ok(sqlx::query_scalar(order).fetch_one(&mut self.db).await?)
    }

    pub(super) async fn create_role(&mut self) -> Result<String> {
        let role = format!("role_{}", rand::random::<u32>());
        sql(&mut self.db, &format!("create role {role}")).await?;
        Ok(role)
    }
}

pub(super) fn event(label: &str) -> String {
    INSERT.replace('?', label)
}

async fn advisory_locks(db: &mut PgConnection) -> Result<i64> {
    let count = "select count(*) from pg_locks where pid = pg_backend_pid() and locktype = 'advisory'";
    Ok(sqlx::query_scalar(count).fetch_one(db).await?)
}

#[tokio::test]
async fn an_overtaken_event_comes_last_however_it_is_written() -> Result<()> {
    let mut outbox = Outbox::new().await?;
    let (undone, draft) = (event("undone"), event("draft"));
    for write in [
        INSERT,
        "select outbox_enqueue('Order', 'k', event_type => '?')",
        "select outbox_enqueue('Order', 'k', event_type => '?', idempotency_key => '?', delay => '1 hour')",
        "insert into outbox_tasks (aggregate_type, aggregate_id, event_type) values ('outbox-unique', 'k', '?')",
        &format!("set transaction isolation level repeatable read; {INSERT}"),
        &format!("set transaction isolation level serializable; {INSERT}"),
        &format!(
            "savepoint s; {undone}; rollback to s; {INSERT}; release s; savepoint t; {undone}; rollback to t"
        ),
        &format!("{draft}; update outbox_tasks set event_type = '?' where event_type = 'draft'"),
        &format!("{draft}; delete from outbox_tasks where event_type = 'draft'; {INSERT}"),
        &format!("set constraints all immediate; set constraints outbox_at_commit deferred; {INSERT}"),
    ] {
        for commit in ["commit", "set constraints all immediate; commit"] {
            outbox.overtake(write, commit).await?;
            assert_eq!(outbox.take_order().await?, "a b", "{write}; {commit}");
        }
    }
    Ok(())
}

#[tokio::test]
async fn an_event_that_nothing_overtakes_keeps_its_seq() -> Result<()> {
    let mut outbox = Outbox::new().await?;
    let mut slow = outbox.begin("slow").await?;
    sql(&mut outbox.db, "select outbox_enqueue('Order', 'other')").await?;
    sql(&mut slow, "commit").await?;
    let seq = "select seq from outbox_tasks where event_type = 'slow'";
    assert_eq!(sqlx::query_scalar::<_, i64>(seq).fetch_one(&mut outbox.db).await?, 1);
    Ok(())
}

#[tokio::test]
async fn three_transactions_keep_any_order_of_their_commits() -> Result<()> {
    let mut outbox = Outbox::new().await?;
    // A label's first occurrence is its insert, and the second is its commit.
    for steps in
        ["abacbc", "abaccb", "abcabc", "abcacb", "abcbac", "abcbca", "abccab", "abccba", "abbcca", "abbcac"]
    {
        let (mut open, mut committed) = (std::collections::HashMap::new(), Vec::new());
        for label in steps.chars().map(String::from) {
            if let Some(mut db) = open.remove(&label) {
                sql(&mut db, "commit").await?;
                committed.push(label);
            } else {
                open.insert(label.clone(), outbox.begin(&label).await?);
            }
        }
        assert_eq!(outbox.take_order().await?, committed.join(" "), "{steps}");
    }
    Ok(())
}

#[tokio::test]
async fn the_events_of_one_transaction_keep_their_order() -> Result<()> {
    let mut outbox = Outbox::new().await?;
    let mut b = outbox.begin("b1").await?;
    sql(&mut outbox.db, &event("a")).await?;
    sql(&mut b, &format!("{}; {}; commit", event("b2"), event("b3"))).await?;
    assert_eq!(outbox.take_order().await?, "a b1 b2 b3");
    Ok(())
}

#[tokio::test]
async fn a_commit_between_drawing_the_seq_and_trying_the_slot_comes_first() -> Result<()> {
    let mut outbox = Outbox::new().await?;
    // Triggers fire in the order of their names.
    let hold = "create function hold() returns trigger language plpgsql as 'begin perform pg_advisory_xact_lock(1); return new; end';
        create trigger a_hold before insert on outbox_tasks for each row when (new.event_type = 'b') execute function hold();
        select pg_advisory_lock(1)";
    sql(&mut outbox.db, hold).await?;
    let (mut b, insert) = (outbox.session("").await?, event("b"));
    let pass = async {
        let waits = "exists (select from pg_stat_activity where datname = current_database() and wait_event = 'advisory')";
        until_true(&mut outbox.db, waits).await?;
        sql(&mut outbox.db, &event("a")).await?;
        sql(&mut outbox.db, "select pg_advisory_unlock(1)").await
    };
    tokio::try_join!(sql(&mut b, &insert), pass)?;
    assert_eq!(outbox.take_order().await?, "a b");
    Ok(())
}

#[tokio::test]
async fn writers_of_two_keys_in_opposite_orders_do_not_wait() -> Result<()> {
    let mut outbox = Outbox::new().await?;
    let other_key = |label| event(label).replace("'k'", "'l'");
    let mut b = outbox.begin("b").await?;
    let mut a = outbox.session(&format!("begin; {}", other_key("a"))).await?;
    sql(&mut b, &other_key("b")).await?;
    sql(&mut a, &format!("{}; commit", event("a"))).await?;
    sql(&mut b, "commit").await?;
    assert_eq!(outbox.take_order().await?, "a b a b");
    Ok(())
}

#[tokio::test]
async fn a_prepared_transaction_makes_no_writer_wait() -> Result<()> {
    let mut outbox = Outbox::new().await?;
    let (mut b, mut c) = (outbox.begin("b").await?, outbox.begin("c").await?);
    sql(&mut outbox.db, &event("a")).await?;
    sql(&mut b, "prepare transaction 'commit_order'").await?;
    sql(&mut c, &event("c")).await?;
    sql(&mut b, "commit prepared 'commit_order'").await?;
    sql(&mut c, "commit").await?;
    assert_eq!(outbox.take_order().await?, "a b c c");
    Ok(())
}

#[tokio::test]
async fn a_transaction_keeps_the_order_in_two_outboxes() -> Result<()> {
    let mut outbox = Outbox::new().await?;
    sql(&mut outbox.db, &outbox_postgres::migrations_sql("second")?).await?;
    let write = format!("{}; {INSERT}", INSERT.replace("outbox_tasks", "second.outbox_tasks"));
    outbox.overtake(&write, "commit").await?;
    assert_eq!(outbox.take_order().await?, "a b");
    sql(&mut outbox.db, "set search_path = second").await?;
    assert_eq!(outbox.take_order().await?, "a b");
    Ok(())
}

#[tokio::test]
async fn a_bulk_insert_takes_few_locks_and_can_be_overtaken() -> Result<()> {
    let mut outbox = Outbox::new().await?;
    let mut b = outbox.session("begin").await?;
    let rows: String = (0..2000).map(|key| format!("Order\t{key}\t\\N\n")).collect();
    let mut copy =
        b.copy_in_raw("copy outbox_tasks (aggregate_type, aggregate_id, event_type) from stdin").await?;
    copy.send(format!("{rows}Order\tk\tb\n").into_bytes()).await?;
    copy.finish().await?;
    // One of them is the queue's lock for wake-ups.
    assert!(advisory_locks(&mut b).await? <= 257);
    sql(&mut outbox.db, &event("a")).await?;
    sql(&mut b, "commit").await?;
    assert_eq!(outbox.take_order().await?, "a b");
    Ok(())
}

#[tokio::test]
async fn jobs_without_a_key_and_bulk_loads_take_no_slot() -> Result<()> {
    let outbox = Outbox::new().await?;
    let mut load = outbox.session(&format!("begin; set local outbox.keeps_seq = on; {INSERT}")).await?;
    assert_eq!(advisory_locks(&mut load).await?, 1);
    sql(&mut load, "rollback").await?;
    let mut job = outbox.session("begin; select outbox_enqueue_job('mail', 'welcome')").await?;
    assert_eq!(advisory_locks(&mut job).await?, 1);
    // This fails if a deferred trigger is pending.
    sql(&mut job, "truncate outbox_tasks").await
}

#[tokio::test]
async fn rows_that_bring_their_seq_keep_it() -> Result<()> {
    let mut outbox = Outbox::new().await?;
    let restore = "begin; insert into outbox_tasks (seq, aggregate_type, aggregate_id, event_type) overriding system value
        values (102, 'Order', 'k', 'c'), (101, 'Order', 'k', 'b')";
    let (mut a, mut restore) = (outbox.begin("a").await?, outbox.session(restore).await?);
    sql(&mut restore, "commit").await?;
    sql(&mut a, "commit").await?;
    let seqs = sqlx::query_scalar::<_, i64>("select seq from outbox_tasks order by event_type");
    assert_eq!(seqs.fetch_all(&mut outbox.db).await?, [1, 101, 102]);
    Ok(())
}

#[tokio::test]
async fn a_producer_needs_only_insert_under_row_level_security() -> Result<()> {
    let mut outbox = Outbox::new().await?;
    let role = outbox.create_role().await?;
    let grants = format!(
        "grant insert (aggregate_type, aggregate_id, event_type) on outbox_tasks to {role};
         revoke execute on all functions in schema public from public; alter table outbox_tasks enable row level security;
         create policy produce on outbox_tasks for insert to {role} with check (queue = 'default')"
    );
    sql(&mut outbox.db, &grants).await?;
    outbox.overtake(&format!("set local role {role}; {INSERT}"), "commit").await?;
    assert_eq!(outbox.take_order().await?, "a b");
    Ok(())
}

/// Gives the tables and functions to a new role, as an administrator does who does not think of sequences.
async fn hand_over(outbox: &mut Outbox) -> Result<String> {
    let role = outbox.create_role().await?;
    let script = format!(
        "do $$ declare object text; begin for object in
           select 'table ' || tablename from pg_tables where schemaname = 'public' union all
           select 'function ' || oid::regprocedure from pg_proc where pronamespace = 'public'::regnamespace
         loop execute format('alter %s owner to {role}', object); end loop; end $$"
    );
    sql(&mut outbox.db, &script).await?;
    Ok(role)
}

#[tokio::test]
async fn forced_row_level_security_is_refused_until_the_owner_has_a_policy() -> Result<()> {
    let mut outbox = Outbox::new().await?;
    let (owner, store) = (hand_over(&mut outbox).await?, store(&outbox.url).await);
    sql(&mut outbox.db, "alter table outbox_tasks enable row level security").await?;
    assert_eq!(store.setup_problems().await?, [""; 0]);

    sql(&mut outbox.db, "alter table outbox_tasks force row level security").await?;
    let flaws = store.setup_problems().await?;
    let (_, fix) = flaws[0].split_once("run: ").expect("a statement");
    assert!(fix.contains(&owner), "{flaws:?}");
    // A missing function makes a migration pending.
    sql(&mut outbox.db, "drop function outbox_renumber_v1").await?;
    let refusal = store.migrate().await.expect_err("the migration is refused").to_string();
    assert!(refusal.contains(fix), "{refusal}");

    sql(&mut outbox.db, fix).await?;
    store.migrate().await?;
    assert_eq!(store.setup_problems().await?, [""; 0]);
    outbox.overtake(INSERT, "commit").await?;
    assert_eq!(outbox.take_order().await?, "a b");
    Ok(())
}

#[tokio::test]
async fn a_disabled_trigger_is_reported() -> Result<()> {
    let mut outbox = Outbox::new().await?;
    sql(&mut outbox.db, "alter table outbox_tasks disable trigger outbox_at_commit").await?;
    let flaws = store(&outbox.url).await.setup_problems().await?;
    assert!(flaws.concat().contains("outbox_at_commit is missing or disabled"), "{flaws:?}");
    Ok(())
}

#[tokio::test]
async fn the_functions_can_have_another_owner_than_the_tables() -> Result<()> {
    let role = format!("owner_{}", rand::random::<u32>());
    let script = format!(
        "create role {role}; grant all on all tables in schema public to {role};
         do $$ declare function regprocedure; begin
           for function in select oid from pg_proc where pronamespace = 'public'::regnamespace
           loop execute format('alter function %s owner to {role}', function); end loop; end $$;
         truncate outbox_tasks;"
    );
    let mut outbox = upgraded(&script).await?;
    outbox
        .overtake("select outbox_enqueue('Order', 'k', event_type => '?', idempotency_key => '?')", "commit")
        .await?;
    assert_eq!(outbox.take_order().await?, "a b");
    Ok(())
}
