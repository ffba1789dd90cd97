//! Tests settings other than `destination` with which no event could be sent.

use axum::Router;
use tokio::net::TcpListener;

use crate::sandbox::Sandbox;

#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn events_wait_while_a_configured_header_conflicts_with_the_envelope() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(axum::serve(listener, Router::new().fallback(async || ())).into_future());
    let sandbox = Sandbox::migrated();
    let config = format!(
        "queues.default.sink = \"out\"\n[sinks.out]\ntype = \"http\"\nurl = \"http://{address}\"\n\
         allow_private_addresses = true\nenvelope = \"cloudevents-binary\"\n"
    );
    sandbox.write("outbox.toml", &format!("{config}headers.Ce-Source = \"/shop\"\n"));
    let id = sandbox.enqueue("1");
    for command in [&["check"][..], &["run", "--once"]] {
        let outcome = sandbox.run(command);
        let output = format!("{}{}", outcome.stdout, outcome.stderr);
        assert!(outcome.code == 1 && output.contains("remove it from the sink's `headers`"), "{outcome:?}");
    }
    assert_eq!(sandbox.column(&id, "status || retry_count"), "PENDING0");

    sandbox.write("outbox.toml", &format!("{config}headers.content-type = \"text/plain\"\n"));
    sandbox.run(&["run", "--once"]).success();
    assert_eq!(sandbox.column(&id, "status"), "PUBLISHED");
}

#[test]
fn options_that_stop_a_relay_get_the_same_exit_code_before_a_rollout() {
    let http = "sinks.out = { type = 'http', url = 'http://127.0.0.1:1'";
    let valid = "sinks.out.type = 'null'";
    for (options, cause) in [
        (format!("{http} }}"), "allow_private_addresses"),
        (format!("{http}, allow_private_addresses = true, signing_secret = 'whsec_!' }}"), "signing_secret"),
        (format!("{valid}\nqueues.mail.workers = true\nworkers.token_file = 'lost'"), "lost"),
        (format!("{valid}\nconsole = {{ listen = '127.0.0.1:0', token_file = 'lost' }}"), "lost"),
    ] {
        let sandbox = Sandbox::new();
        sandbox.write("outbox.toml", &format!("http.listen = 'off'\nqueues.default.sink = 'out'\n{options}"));
        sandbox.run(&["migrate", "up", "--check-config"]).assert_error(78, &[cause]);
        sandbox.run_with(&["migrate", "up"], &[("OUTBOX_CHECK_CONFIG", "true")]).assert_error(78, &[cause]);
        assert!(!sandbox.path("outbox.db").exists());

        // A deployment script may migrate from a machine that lacks the relay's files.
        sandbox.run(&["migrate", "up"]).success();
        sandbox.run(&["run"]).assert_error(78, &[cause]);
        let check = sandbox.run(&["check", "--format", "json"]);
        assert!(check.code == 78 && check.stdout.contains(cause), "{check:?}");
        serde_json::from_str::<Vec<serde_json::Value>>(&check.stdout).unwrap();
    }
    Sandbox::migrated().run(&["migrate", "up", "--check-config"]).success();
}
