//! Tests TLS, OAuth and Kerberos authentication in the Kafka sink.

use std::io::{BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};

use anyhow::{Context, Result, ensure};
use base64::Engine as _;
use base64::prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD};
use outbox_tests::brokers::kafka::Kafka;
use outbox_tests::fixture::{Engine, Fixture};
use outbox_tests::kerberos::Realm;

use super::kafka::{Cluster, topic};
use super::{Broker, tls};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tls_with_a_private_ca_and_a_client_certificate() -> Result<()> {
    let files = tempfile::TempDir::new()?;
    outbox_tests::certificates::make_certificates(files.path())?;
    let kafka = Kafka::start_with_tls(files.path())?;
    let sink = format!(
        "type = \"kafka\"\nbrokers = \"{}\"\ntls = true",
        kafka.tls_broker().expect("the broker should have a TLS listener")
    );
    // OpenSSL reports the same verification error for an unknown CA and for a host name mismatch.
    let cluster = Cluster::of(kafka);
    tls::run_with_hostname_error(&cluster, &sink, files.path(), "`ca_file`").await?;
    log_in_with_a_token(&cluster).await
}

/// Authenticates with a token from an OAuth endpoint, as most hosted Kafka providers require.
async fn log_in_with_a_token(cluster: &Cluster) -> Result<()> {
    let issuer = TcpListener::bind("127.0.0.1:0")?;
    let url = format!("http://{}/token", issuer.local_addr()?);
    std::thread::spawn(move || issuer.incoming().flatten().try_for_each(issue_token));
    let broker = cluster.private_kafka().token_broker().expect("the broker should have an OAuth listener");
    let topic = topic("token");
    cluster.create(&topic).await?;
    let configuration = format!(
        r#"
        [queues.default]
        sink = "kafka"
        destination = "{topic}"
        [sinks.kafka]
        type = "kafka"
        brokers = "{broker}"
        sasl_username = "relay"
        sasl_password = "secret"
        [sinks.kafka.properties]
        "sasl.mechanism" = "OAUTHBEARER"
        "sasl.oauthbearer.token.endpoint.url" = "{url}"
        "#
    );
    let mut fixture = Fixture::new(Engine::Sqlite, configuration).await?;
    fixture.insert("a", 10).await?;
    fixture.outbox(&["run", "--once"])?;
    ensure!(cluster.consume(&topic).await?.len() == 10, "an event is missing or duplicated");
    Ok(())
}

/// Handles one token request. Responds with 401 unless the client id and secret are correct.
fn issue_token(mut client: TcpStream) -> std::io::Result<()> {
    let login = BASE64_STANDARD.encode("relay:secret");
    let mut lines = BufReader::new(client.try_clone()?).lines();
    let head: Vec<String> =
        lines.by_ref().map_while(Result::ok).take_while(|line| !line.is_empty()).collect();
    let is_known = head.iter().any(|line| line.ends_with(&login));
    let now = std::time::UNIX_EPOCH.elapsed().map_or(0, |elapsed| elapsed.as_secs());
    let claims = format!(r#"{{"sub":"relay","iat":{now},"exp":{}}}"#, now + 3600);
    let token = format!(
        "{}.{}.",
        BASE64_URL_SAFE_NO_PAD.encode(r#"{"alg":"none"}"#),
        BASE64_URL_SAFE_NO_PAD.encode(claims)
    );
    let body = format!(r#"{{"access_token":"{token}","token_type":"Bearer","expires_in":3600}}"#);
    let status = if is_known { "200 OK" } else { "401 Unauthorized" };
    write!(
        client,
        "HTTP/1.1 {status}\r\ncontent-type: application/json\r\ncontent-length: {}\r\nconnection: close\r\n\r\n{body}",
        body.len()
    )
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn kerberos_authenticates_and_a_wrong_keytab_is_an_outage() -> Result<()> {
    let Some(realm) = Realm::start()? else {
        outbox_tests::skip("MIT Kerberos is not installed");
        return Ok(());
    };
    let cluster = Cluster::of(Kafka::start_with_kerberos(&realm)?);
    let broker =
        cluster.private_kafka().kerberos_broker().expect("the broker should have a Kerberos listener");
    let topic = topic("kerberos");
    cluster.create(&topic).await?;
    // Exporting the second keytab changes the principal's keys, which invalidates the first keytab.
    let keytab = realm.keytab("relay", "old.keytab")?;
    let right = realm.keytab("relay", "new.keytab")?;
    let relay_config = |login: &str| {
        format!(
            "[queues.default]\nsink = \"broker\"\ndestination = \"{topic}\"\n\
             [sinks.broker]\ntype = \"kafka\"\nbrokers = \"{broker}\"\n\
             [sinks.broker.properties]\n\"sasl.mechanism\" = \"GSSAPI\"\n{login}"
        )
    };
    let named = format!(
        "\"sasl.kerberos.keytab\" = \"{}\"\n\"sasl.kerberos.principal\" = \"relay\"\n",
        keytab.display()
    );
    let tickets =
        |cache: String| vec![("KRB5_CONFIG", realm.config().display().to_string()), ("KRB5CCNAME", cache)];
    let mut fixture = Fixture::new(Engine::Sqlite, relay_config(&named)).await?;
    fixture.environment = tickets(format!("FILE:{}", realm.config().with_file_name("tickets").display()));
    fixture.insert("a", 10).await?;
    tls::check_unavailable(&fixture, &keytab.display().to_string()).await?;
    ensure!(fixture.number(tls::FAILED_OR_RETRIED).await? == 0, "the outage must not increase retry_count");

    std::fs::copy(&right, &keytab)?;
    delivers(&mut fixture, 10).await?;
    let check = fixture.outbox(&["check"])?;
    ensure!(!check.contains("FAIL"), "{check}");

    // Authenticate as a container would, without `kinit` and without writing a ticket cache.
    fixture.insert("a", 10).await?;
    let mut bare = Fixture::with_url(Engine::Sqlite, fixture.url.clone(), relay_config("")).await?;
    bare.environment = tickets("MEMORY:".to_owned());
    tls::check_unavailable(&bare, "KRB5_CLIENT_KTNAME").await?;
    bare.environment.push(("KRB5_CLIENT_KTNAME", right.display().to_string()));
    delivers(&mut bare, 20).await?;
    ensure!(cluster.consume(&topic).await?.len() == 20, "an event is missing or duplicated");
    Ok(())
}

/// Runs a relay until the total number of published events is `events`.
async fn delivers(fixture: &mut Fixture, events: i64) -> Result<()> {
    let relay = fixture.relay("relay")?;
    fixture.until(tls::PUBLISHED, events, tls::TIMEOUT).await.with_context(|| relay.log())
}
