//! Tests `outbox work` with shell scripts as commands.

use std::fs::{File, Permissions};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt;

use rustix::process::Signal;

use crate::sandbox::{Sandbox, wait_until};

const STATE: &str = "status || ' ' || retry_count || ' ' || lost_count";
const UNTOUCHED: &str = "PENDING 0 0";
const DONE: &str = "PUBLISHED 0 0";

/// Waits for the file `go`. The loop also ends when a failed test deletes its sandbox.
const WAIT_FOR_GO: &str = "while [ -e outbox.db ] && [ ! -e go ]; do sleep 0.1; done";

/// Creates a database without a configuration file.
fn sandbox() -> Sandbox {
    let sandbox = Sandbox::new();
    sandbox.run(&["migrate", "up"]).success();
    sandbox
}

fn work<'a>(options: &[&'a str], script: &'a str) -> Vec<&'a str> {
    [&["work", "mail"], options, &["--", "sh", "-c", script]].concat()
}

fn write_program(sandbox: &Sandbox, text: &str) {
    sandbox.write("source", text);
    std::fs::set_permissions(sandbox.path("source"), Permissions::from_mode(0o755)).unwrap();
    // Another test's child can briefly inherit a file that this process writes, which would cause ETXTBSY.
    sandbox.paste("/bin/cp source program").success();
}

fn has_ended(pid: &str) -> bool {
    let path = format!("/proc/{}/stat", pid.trim().parse::<u32>().unwrap());
    std::fs::read_to_string(path).map_or(true, |stat| stat.contains(") Z "))
}

fn wait_for_death(pid: &str) {
    wait_until("the process has ended", || has_ended(pid));
}

/// Returns a shell command that runs `script` in another process group, as `timeout` does on Linux.
fn in_other_group(script: &str) -> String {
    let wrapper = if cfg!(target_os = "linux") { "timeout 1h " } else { "" };
    format!("{wrapper}sh -c '{script}'")
}

#[test]
fn a_command_gets_the_job_but_not_the_database_url() {
    let sandbox = sandbox();
    let id = sandbox.enqueue_job("mail", "welcome", &["--payload", "[1,  \"$HOME\"]", "--header", "a=b"]);
    let script = r"cat > input; env > environment; printf 'first\n sent \r\n\n'; echo note >&2";
    let outcome = sandbox.run(&work(&["--once", "--set", "store.url=sqlite:outbox.db"], script));
    assert!(outcome.stderr.contains("note\n"), "{outcome:?}");
    assert_eq!(outcome.success(), "first\n sent \r\n\n");
    assert_eq!(sandbox.column(&id, "receipt"), "sent");
    assert_eq!(sandbox.read("input"), "[1,  \"$HOME\"]");
    let environment = sandbox.read("environment");
    let expected = format!(
        "ID={id} TOKEN={id}. QUEUE=mail TYPE=welcome AGGREGATE_TYPE=outbox-job AGGREGATE_ID={} ATTEMPT=1 \
         MAX_ATTEMPTS=6 HEADERS={{\"a\":\"b\"}}",
        sandbox.column(&id, "aggregate_id")
    );
    for variable in expected.split(' ') {
        assert!(environment.contains(&format!("JOB_{variable}")), "{variable}");
    }
    assert!(!environment.contains("outbox.db"));
}

#[test]
fn the_exit_status_decides_the_outcome() {
    let sandbox = sandbox();
    let jobs = [
        ("exit 4", "PENDING exit status 4"),
        ("echo bad address >&2; exit 65", "FAILED exit status 65: bad address"),
        ("exit 75", "PENDING snoozed by the worker"),
        ("kill $$", "PENDING killed by signal 15"),
    ]
    .map(|(script, expected)| (sandbox.enqueue_job("mail", script, &[]), expected));
    sandbox.write("outbox.toml", "[queues.mail]\nworkers = true\nretry = { initial = '1h', max = '1h' }");
    sandbox.sql("UPDATE outbox_tasks SET lost_count = 1");
    sandbox.run(&work(&["--once"], "eval \"$JOB_TYPE\"")).success();
    for (id, expected) in jobs {
        assert_eq!(sandbox.column(&id, "lost_count") == "0", expected.contains("snoozed"), "{expected}");
        assert_eq!(sandbox.column(&id, "status || ' ' || last_error"), expected);
    }
}

#[test]
fn unread_input_a_long_line_and_a_leftover_process_do_not_hang_a_job() {
    let sandbox = sandbox();
    sandbox.write("large", &format!("\"{}\"", "x".repeat(200_000)));
    let id = sandbox.enqueue_job("mail", "a", &["--payload", "@large"]);
    let script =
        format!(r"exec 3<&0; ({WAIT_FOR_GO}) & echo $! > pid; head -c 3000000 /dev/zero | tr '\0' y");
    assert_eq!(sandbox.run(&work(&["--once"], &script)).success().len(), 3_000_000);
    assert_eq!(sandbox.column(&id, "receipt"), "y".repeat(1000));
    wait_for_death(&sandbox.read("pid"));
}

#[test]
fn a_shutdown_while_waiting_for_leftover_processes_keeps_the_exit_status() {
    let sandbox = sandbox();
    let id = sandbox.enqueue_job("mail", "a", &[]);
    let script = "(while kill -0 $$; do sleep 0.1; done; sleep 0.3; kill $PPID; sleep 30) &";
    sandbox.run(&work(&["--once", "--grace", "0s"], script)).success();
    assert_eq!(sandbox.column(&id, STATE), DONE);
}

#[test]
fn jobs_complete_when_the_output_is_closed() {
    let sandbox = sandbox();
    let id = sandbox.enqueue_job("mail", "a", &[]);
    let (_, closed) = std::io::pipe().unwrap();
    let worker = sandbox.start_into(&work(&["--once"], "head -c 3000000 /dev/zero"), closed);
    assert_eq!(worker.wait_for_exit().0, 0);
    assert_eq!(sandbox.column(&id, STATE), DONE);
}

#[test]
fn heartbeats_and_the_shutdown_continue_when_the_output_is_not_read() {
    let sandbox = sandbox();
    let id = sandbox.enqueue_job("mail", "a", &[]);
    let (_unread, pipe) = std::io::pipe().unwrap();
    let script = "head -c 500000 /dev/zero >&2; touch full; cat /dev/zero";
    let worker = sandbox.start_into(&work(&["--lease", "12s", "--grace", "0s"], script), pipe);
    wait_until("the pipe is full", || sandbox.path("full").exists());
    let lease_end = sandbox.column(&id, "available_at");
    wait_until("a heartbeat", || sandbox.column(&id, "available_at") != lease_end);
    worker.signal(Signal::TERM);
    assert_eq!(worker.wait_for_exit().0, 0);
    assert_eq!(sandbox.column(&id, STATE), UNTOUCHED);
}

#[test]
fn a_timeout_fails_the_attempt_whatever_the_exit_code() {
    let sandbox = sandbox();
    let id = sandbox.enqueue_job("mail", "a", &["--max-retries", "0"]);
    sandbox
        .run(&work(&["--once", "--timeout", "200ms"], &format!("trap 'exit 0' TERM; {WAIT_FOR_GO}")))
        .success();
    assert_eq!(sandbox.column(&id, "status || ' ' || last_error"), "FAILED timed out after 200ms");
}

#[test]
fn a_shutdown_finishes_running_jobs_and_starts_no_others() {
    let sandbox = sandbox();
    let ids = ["first", "second"].map(|name| sandbox.enqueue_job("mail", name, &[]));
    let worker = sandbox.start(&work(&["--grace", "1h"], &format!("echo $JOB_TYPE; {WAIT_FOR_GO}")));
    worker.wait_for_output("first");
    worker.signal(Signal::INT);
    worker.wait_for_log("shutting down");
    sandbox.write("go", "");
    assert_eq!(worker.wait_for_exit().0, 0);
    assert_eq!(ids.map(|id| sandbox.column(&id, STATE)), [DONE, UNTOUCHED]);
}

#[test]
fn a_child_that_survives_sigterm_is_killed_after_a_delay_or_a_second_signal() {
    let script =
        in_other_group(&format!(r#"trap "echo terminated" TERM; echo $$; {WAIT_FOR_GO}"#)) + " & wait";
    for (is_forced, code, state) in [(false, 0, UNTOUCHED), (true, 1, "PROCESSING 0 0")] {
        let sandbox = sandbox();
        let id = sandbox.enqueue_job("mail", "a", &[]);
        let worker = sandbox.start(&work(&["--grace", if is_forced { "1h" } else { "0s" }], &script));
        let pid = worker.wait_for_output("");
        worker.signal(Signal::TERM);
        if is_forced {
            worker.signal(Signal::INT);
        } else {
            worker.wait_for_output("terminated");
        }
        assert_eq!(worker.wait_for_exit().0, code);
        wait_for_death(&pid);
        assert_eq!(sandbox.column(&id, STATE), state);
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "other systems stop only the process group")]
fn the_next_job_starts_after_all_leftover_processes_except_a_new_session_have_ended() {
    let sandbox = sandbox();
    let first = format!(
        "{} & setsid sh -c 'echo $$ > daemon; {WAIT_FOR_GO}' & until [ -s child -a -s daemon ]; do sleep 0.1; done",
        in_other_group(&format!("echo $$ > child; {WAIT_FOR_GO}"))
    );
    sandbox.write("first", &first);
    sandbox.write("second", "! grep -s ') [^Z] ' /proc/$(cat child)/stat");
    let ids = ["first", "second"].map(|name| sandbox.enqueue_job("mail", name, &[]));
    sandbox.run(&work(&["--once"], ". ./$JOB_TYPE")).success();
    assert_eq!(ids.map(|id| sandbox.column(&id, STATE)), [DONE; 2]);
    assert!(!has_ended(&sandbox.read("daemon")));
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "reads /proc")]
fn all_processes_are_listed_only_after_a_command_has_left_one_behind() {
    let daemon =
        format!("setsid sh -c 'touch started; {WAIT_FOR_GO}' & until [ -e started ]; do sleep 0.1; done");
    for (script, is_listed) in [("true", false), (&daemon, true)] {
        let sandbox = sandbox();
        let [_running, id] = [WAIT_FOR_GO, script].map(|script| sandbox.enqueue_job("mail", script, &[]));
        let arguments = work(&["--once", "--concurrency", "2"], "eval \"$JOB_TYPE\"");
        let worker = Sandbox::start_command(sandbox.command(&arguments).env("RUST_LOG", "debug"));
        wait_until("the job is done", || sandbox.column(&id, STATE) == DONE);
        sandbox.write("go", "");
        let (code, log) = worker.wait_for_exit();
        assert_eq!((code, log.concat().contains("listing all processes")), (0, is_listed), "{log:?}");
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "reads /proc")]
fn a_suspended_command_can_clean_up_before_its_job_is_released() {
    let sandbox = sandbox();
    let id = sandbox.enqueue_job("mail", "a", &[]);
    let script = "trap 'touch cleaned; exit' TERM; echo $$; kill -STOP $$";
    let worker = sandbox.start(&work(&["--grace", "0s"], script));
    let stat = format!("/proc/{}/stat", worker.wait_for_output(""));
    wait_until("the command is suspended", || sandbox.read(&stat).contains(") T "));
    worker.signal(Signal::TERM);
    assert_eq!(worker.wait_for_exit().0, 0);
    assert!(sandbox.path("cleaned").exists());
    assert_eq!(sandbox.column(&id, STATE), UNTOUCHED);
}

#[test]
fn a_command_can_make_itself_a_group_leader() {
    let sandbox = sandbox();
    let id = sandbox.enqueue_job("mail", "a", &[]);
    sandbox.run(&["work", "mail", "--once", "--", "perl", "-e", "setpgrp(0, 0) or die $!"]).success();
    assert_eq!(sandbox.column(&id, STATE), DONE);
}

#[test]
fn a_command_does_not_inherit_the_ignored_sigpipe() {
    let sandbox = sandbox();
    let id = sandbox.enqueue_job("mail", "a", &[]);
    sandbox.run(&work(&["--once"], "kill -PIPE $$")).success();
    assert_eq!(sandbox.column(&id, "last_error"), "killed by signal 13");
}

#[test]
#[cfg(target_os = "linux")]
fn orphans_are_reaped_and_commands_keep_their_exit_status() {
    use std::os::unix::process::CommandExt;

    let sandbox = sandbox();
    let ids = [(); 8].map(|()| sandbox.enqueue_job("mail", "a", &[]));
    // Each job waits until its orphan has been reaped. `kill -0` succeeds for a zombie.
    let script = "orphan=$(setsid sleep 0.1 > /dev/null & echo $!)
                  while [ -e outbox.db ] && kill -0 $orphan; do sleep 0.1; done; exit 65";
    let mut command = sandbox.command(&work(&["--once", "--concurrency", "8", "--timeout", "50s"], script));
    // A subreaper inherits orphans as process 1 does, but needs no PID namespace.
    let become_subreaper = || Ok(rustix::process::set_child_subreaper(Some(rustix::process::getpid()))?);
    // SAFETY: The closure only makes system calls.
    #[allow(unsafe_code)]
    let output = unsafe { command.pre_exec(become_subreaper) }.output().unwrap();
    assert!(output.status.success(), "{output:?}");
    for id in ids {
        assert!(sandbox.column(&id, "last_error").starts_with("exit status 65"), "{output:?}");
    }
}

#[test]
fn a_missing_program_is_rejected_without_any_job() {
    let sandbox = sandbox();
    sandbox.write("plain-file", "");
    for (program, fix) in [
        ("./absent", "check the path"),
        ("./plain-file", "chmod +x"),
        ("plain-file", "put ./"),
        ("echo hello", "sh -c"),
        ("./", "not a regular file"),
        ("", "PATH"),
    ] {
        sandbox.run(&["work", "mail", "--once", "--", program]).assert_error(78, &[program, fix]);
    }
}

#[test]
fn a_script_that_cannot_start_stops_the_worker_and_costs_no_attempt() {
    let sandbox = sandbox();
    let id = sandbox.enqueue_job("mail", "a", &[]);
    for script in ["#!/absent\n", "#!/bin/sh\r\n", "#!/usr/bin/env sh\r\n", "true\n"] {
        write_program(&sandbox, script);
        let (code, log) = sandbox.start(&["work", "mail", "--", "./program"]).wait_for_exit();
        assert!(code == 78 && log.concat().contains("#!"), "{code}: {log:?}");
        assert_eq!(sandbox.column(&id, STATE), UNTOUCHED);
    }
}

#[test]
#[cfg_attr(not(target_os = "linux"), ignore = "other systems run a file that is open for writing")]
fn a_job_waits_while_the_program_is_being_written() {
    let sandbox = sandbox();
    let id = sandbox.enqueue_job("mail", "a", &[]);
    write_program(&sandbox, "#!/bin/sh\n");
    let writer = File::options().append(true).open(sandbox.path("program")).unwrap();
    let worker = sandbox.start(&["work", "mail", "--", "./program"]);
    worker.wait_for_log("open for writing");
    drop(writer);
    wait_until("the job is done", || sandbox.column(&id, STATE) == DONE);
}

#[test]
fn a_worker_outlives_a_deployment_and_no_job_loses_an_attempt() {
    let sandbox = sandbox();
    write_program(&sandbox, "#!/usr/bin/env ./shell\n");
    sandbox.paste("/bin/ln -s /bin/sh shell").success();
    let worker = sandbox.start(&["work", "mail", "--", "./program"]);
    worker.wait_for_log("worker started");
    for (damage, cause, repair) in [
        ("/bin/mv program away", "check the path", "/bin/mv away program"),
        ("/bin/chmod -x program", "not executable", "/bin/chmod +x program"),
        ("/bin/mv shell away", "interpreter", "/bin/mv away shell"),
        (": > program", "not a program", "/bin/cp source program"),
    ] {
        sandbox.paste(damage).success();
        let id = sandbox.enqueue_job("mail", "a", &[]);
        worker.wait_for_log(cause);
        sandbox.paste(repair).success();
        wait_until("the job is done", || sandbox.column(&id, "status") == "PUBLISHED");
        assert_eq!(sandbox.column(&id, STATE), DONE, "{damage}");
    }
}

#[test]
fn a_program_that_disappears_for_good_is_reported_and_costs_no_attempt() {
    let sandbox = sandbox();
    let id = sandbox.enqueue_job("mail", "a", &[]);
    // A shell exits like this if its script disappears just after it has started.
    write_program(&sandbox, "#!/bin/sh\nrm program; exit 127\n");
    let outcome = sandbox.run(&["work", "mail", "--once", "--", "./program"]);
    assert!(outcome.code == 78 && outcome.stderr.contains("check the path (tried for 10s)"), "{outcome:?}");
    assert_eq!(sandbox.column(&id, STATE), UNTOUCHED);
}

#[test]
fn a_program_that_changes_itself_in_every_run_still_uses_up_attempts() {
    let sandbox = sandbox();
    let id = sandbox.enqueue_job("mail", "a", &["--max-retries", "0"]);
    write_program(&sandbox, "#!/bin/sh\necho run; echo >> program; exit 2\n");
    assert_eq!(sandbox.run(&["work", "mail", "--once", "--", "./program"]).success(), "run\nrun\n");
    assert_eq!(sandbox.column(&id, "status"), "FAILED");
}

#[test]
fn the_documented_script_retries_an_unknown_job_type() {
    let manual = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/jobs/command.md"));
    let manual = manual.unwrap();
    let script = manual.split("```").find_map(|block| block.strip_prefix("sh\n")).unwrap();
    let sandbox = sandbox();
    let ids = ["welcome", "newer"].map(|name| sandbox.enqueue_job("mail", name, &[]));
    sandbox.run(&work(&["--once"], script)).success();
    assert_eq!(ids.map(|id| sandbox.column(&id, "status")), ["PUBLISHED", "PENDING"]);
}

#[test]
fn a_job_that_does_not_fit_into_the_environment_fails_alone() {
    let sandbox = sandbox();
    let [nul, large, good] = ["nul", "large", "good"].map(|name| sandbox.enqueue_job("mail", name, &[]));
    sandbox.sql(
        "UPDATE outbox_tasks SET event_type = 'a' || char(0) || 'b' WHERE event_type = 'nul';
         UPDATE outbox_tasks SET headers = json_object('a', hex(zeroblob(1100000))) WHERE event_type = 'large'",
    );
    sandbox.run(&work(&["--once"], "true")).success();
    for (id, cause) in [(nul, "NUL byte"), (large, "too large")] {
        let found = sandbox.column(&id, "status || last_error");
        assert!(found.starts_with("FAILED") && found.contains(cause), "{found}");
    }
    assert_eq!(sandbox.column(&good, STATE), DONE);
}

#[test]
fn invalid_arguments_are_usage_errors() {
    let sandbox = Sandbox::new();
    for (line, mention) in [
        ("work mail", "COMMAND"),
        ("work mail --concurrency 0 -- true", "--concurrency"),
        ("work mail --lease 10ms -- true", "1s to 12h"),
        ("work mail --timeout 0s -- true", "above zero"),
        ("enqueue --queue mail", "--aggregate-type"),
        ("enqueue --type a --aggregate-type User", "--aggregate-id"),
        ("enqueue --type a --aggregate-id 1", "--aggregate-type"),
    ] {
        let outcome = sandbox.run(&line.split(' ').collect::<Vec<_>>());
        assert!(outcome.code == 2 && outcome.stderr.contains(mention), "{line}: {outcome:?}");
    }
}

const SINK_CONFIG: &str = "queues.mail.sink = 'out'\nsinks.out.type = 'null'\nhttp.listen = 'off'";

#[test]
fn a_queue_with_a_sink_becomes_a_job_queue_only_when_declared_and_not_in_use() {
    let sandbox = sandbox();
    sandbox.write("sink.toml", SINK_CONFIG);
    sandbox.run(&work(&["--once", "--config=sink.toml"], "true")).assert_error(78, &["sink \"out\""]);
    let relay = sandbox.start(&["run", "--config=sink.toml", "--set=relay.name=pusher"]);
    wait_until("the relay's heartbeat", || {
        sandbox.run(&["relays"]).stdout.lines().any(|line| line.starts_with("pusher"))
    });
    let declared = work(&["--once", "--set=queues.mail.workers=true"], "true");
    sandbox.run(&declared).assert_error(78, &["cannot have workers", "pusher"]);
    relay.signal(Signal::TERM);
    assert_eq!(relay.wait_for_exit().0, 0);
    sandbox.run(&work(&["--once"], "true")).assert_error(78, &["not a job queue"]);
    sandbox.run(&declared).success();
    sandbox.run(&work(&["--once"], "true")).success();
}

#[test]
fn running_workers_have_distinct_names_and_prevent_a_sink_or_another_ordering() {
    let sandbox = sandbox();
    sandbox.write("outbox.toml", "relay.name = 'shared'");
    sandbox.write("sink.toml", SINK_CONFIG);
    let id = sandbox.enqueue_job("mail", "a", &[]);
    let _workers = [(); 2].map(|()| sandbox.start(&work(&[], WAIT_FOR_GO)));
    let progress = "status || ' ' || (SELECT count(*) FROM outbox_relays WHERE relay LIKE 'shared-%')";
    wait_until("two workers and a running job", || sandbox.column(&id, progress) == "PROCESSING 2");
    let unordered = ["--once", "--set=queues.mail.workers=true", "--set=queues.mail.ordering=none"];
    sandbox.run(&work(&unordered, "true")).assert_error(78, &["cannot change `ordering`"]);
    let relay = sandbox.run(&["run", "--once", "--config=sink.toml"]);
    assert!(relay.code == 78 && relay.stderr.contains("cannot have a sink"), "{relay:?}");
}

#[test]
fn metrics_count_finished_jobs() {
    let sandbox = sandbox();
    sandbox.enqueue_job("mail", "welcome", &[]);
    let worker = sandbox.start(&work(&["--metrics", "127.0.0.1:0", "--log", "json"], "true"));
    let listening: serde_json::Value = serde_json::from_str(&worker.wait_for_log("listening")).unwrap();
    wait_until("the job is counted", || {
        let mut stream = TcpStream::connect(listening["address"].as_str().unwrap()).unwrap();
        stream.write_all(b"GET /metrics HTTP/1.0\r\n\r\n").unwrap();
        let mut response = String::new();
        stream.read_to_string(&mut response).unwrap();
        response.contains(r#"outbox_job_duration_seconds_count{queue="mail",type="welcome",outcome="ack"} 1"#)
    });
}

#[test]
#[cfg(target_os = "linux")]
fn a_killed_worker_takes_its_commands_and_their_children_with_it() {
    let sandbox = sandbox();
    sandbox.enqueue_job("mail", "a", &[]);
    sandbox.enqueue_job("mail", "b", &[]);
    let script = format!("trap '' TERM HUP IO; ({WAIT_FOR_GO}) & echo started $$ $!; wait");
    let worker = sandbox.start(&work(&["--concurrency", "2"], &script));
    let lines = [worker.wait_for_output("started"), worker.wait_for_output("started")];
    let pids: Vec<_> = lines.iter().flat_map(|line| line.split_whitespace().skip(1)).collect();
    assert!(pids.len() == 4 && !pids.iter().any(|pid| has_ended(pid)), "{lines:?}");
    worker.signal(Signal::KILL);
    pids.into_iter().for_each(wait_for_death);
}

#[test]
fn a_command_keeps_the_original_limit_on_open_files() {
    let sandbox = sandbox();
    sandbox.enqueue_job("mail", "a", &[]);
    let line = "ulimit -Sn 200; outbox work mail --once -- /bin/sh -c 'ulimit -Sn'";
    assert_eq!(sandbox.paste(line).success(), "200\n");
}

#[test]
fn fail_on_error_reports_failures_and_timeouts_after_running_every_job() {
    let sandbox = sandbox();
    sandbox.write("outbox.toml", "[queues.mail]\nworkers = true\nretry = { initial = '1h', max = '1h' }");
    let run = |timeout| {
        sandbox.run(&work(&["--once", "--fail-on-error", "--timeout", timeout], "eval \"$JOB_TYPE\""))
    };
    for (script, code) in [("exit 4", 1), ("exit 65", 1), ("exit 75", 0), ("true", 0)] {
        sandbox.enqueue_job("mail", script, &[]);
        let next = sandbox.enqueue_job("mail", "true", &[]);
        assert_eq!(run("1h").code, code, "{script}");
        assert_eq!(sandbox.column(&next, STATE), DONE);
    }
    sandbox.enqueue_job("mail", WAIT_FOR_GO, &[]);
    let outcome = run("100ms");
    assert!(outcome.code == 1 && outcome.stderr.contains("1 attempt failed"), "{outcome:?}");
}

/// A debug build needs the most stack, and the first check for stalls needs more than a short job.
#[test]
fn a_worker_needs_much_less_than_the_default_stack_of_two_mebibytes() {
    let sandbox = sandbox();
    let id = sandbox.enqueue_job("mail", "welcome", &[]);
    sandbox.run_with(&work(&["--once"], "sleep 1"), &[("RUST_MIN_STACK", "1310720")]).success();
    assert_eq!(sandbox.column(&id, STATE), DONE);
}
