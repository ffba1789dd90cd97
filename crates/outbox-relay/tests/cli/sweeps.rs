//! Tests sweeps in which the database rejects a step.

use crate::sandbox::{Sandbox, wait_until};

const KEEP_DELIVERED: &str = "CREATE TRIGGER keep BEFORE DELETE ON outbox_tasks WHEN old.status = 'PUBLISHED'
    BEGIN SELECT RAISE(ABORT, 'still referenced'); END";

#[test]
fn a_sweep_that_keeps_failing_is_reported_until_it_succeeds() {
    let sandbox = Sandbox::migrated();
    sandbox.write(
        "outbox.toml",
        "http.listen = \"off\"\nsweeper.interval = \"100ms\"\nsinks.out.type = \"null\"\n\
         queues.default = { sink = \"out\", keep_for = \"0s\" }\nqueues.mail = { workers = true, keep_for = \"1s\" }\n",
    );
    sandbox.sql(KEEP_DELIVERED);
    sandbox.enqueue("1");
    sandbox.enqueue_job("mail", "a", &[]);
    let _processes = [sandbox.start(&["run"]), sandbox.start(&["work", "mail", "--", "true"])];
    let failing_queues = || {
        let reasons = sandbox.run(&["why", "--format", "json"]).stdout;
        reasons.matches("\"code\":\"database-error\"").count()
    };
    wait_until("both queues are reported", || failing_queues() == 2);
    assert!(sandbox.run(&["why"]).stdout.contains("still referenced"));
    sandbox.sql("DROP TRIGGER keep");
    wait_until("no queue is reported", || failing_queues() == 0);
}

#[test]
fn dead_letters_are_deleted_although_delivered_events_cannot_be() {
    let sandbox = Sandbox::migrated();
    let delivered = sandbox.enqueue("1");
    sandbox.enqueue("2");
    sandbox.sql("UPDATE outbox_tasks SET headers = '[]' WHERE aggregate_id = '2'");
    sandbox.run(&["run", "--once"]).success();
    sandbox.sql(KEEP_DELIVERED);
    let outcome = sandbox.run(&[
        "sweep",
        "--set=queues.default.keep_for=0s",
        "--set=queues.default.failed_keep_for=1ms",
    ]);
    assert!(
        outcome.code == 1 && outcome.stderr.matches("default: database error").count() == 1,
        "{outcome:?}"
    );
    assert_eq!(sandbox.column(&delivered, "(SELECT count(*) FROM outbox_tasks)"), "1");
}
