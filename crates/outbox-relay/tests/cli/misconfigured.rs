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
