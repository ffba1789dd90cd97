//! Tests TLS connections to PostgreSQL, and the errors for missing or wrong certificates.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use anyhow::{Result, ensure};
use outbox_postgres::PostgresOptions;
use outbox_tests::certificates::make_certificates;
use outbox_tests::cli::Cli;
use outbox_tests::postgres::{Options, Postgres};
use tempfile::TempDir;

/// Starts a server that presents `server.crt` and requires a client certificate from the role `guest`.
fn server(certificates: &TempDir) -> Result<Postgres> {
    let file = |name: &str| certificates.path().join(name).display().to_string();
    fs::write(
        file("hba"),
        "hostnossl all all 127.0.0.1/32 trust\nhostssl all guest 127.0.0.1/32 cert\nhostssl all all 127.0.0.1/32 trust\n",
    )?;
    // PostgreSQL requires the key file to be owned by the server's user or root, and unreadable by other
    // users.
    let settings = [
        "ssl=on".to_owned(),
        format!("ssl_cert_file={}", file("server.crt")),
        format!("ssl_key_file={}", file("server.key")),
        format!("ssl_ca_file={}", file("ca.crt")),
        format!("hba_file={}", file("hba")),
    ];
    Postgres::start(Options { fsync: false, settings: settings.into(), ..Options::installed()? })
}

fn certificates() -> Result<TempDir> {
    let certificates = TempDir::new()?;
    make_certificates(certificates.path())?;
    fs::set_permissions(certificates.path(), fs::Permissions::from_mode(0o755))?;
    outbox_tests::postgres::chown_to_server(&certificates.path().join("server.key"))?;
    Ok(certificates)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_connection_reads_the_client_certificate_again() -> Result<()> {
    let (current, foreign) = (certificates()?, certificates()?);
    let (server, directory) = (server(&current)?, foreign.path().display());
    let url = server.create_database().await?;
    let options = PostgresOptions::from_url(&format!(
        "{}?sslmode=require&sslcert={directory}/client.crt&sslkey={directory}/client.key",
        &*url
    ))?;
    ensure!(options.open().await.is_err(), "the server accepted a foreign certificate");
    for name in ["client.crt", "client.key"] {
        fs::copy(current.path().join(name), foreign.path().join(name))?;
    }
    Ok(options.open().await.map(drop)?)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn certificates_are_used_and_missing_ones_are_named() -> Result<()> {
    let certificates = certificates()?;
    let server = server(&certificates)?;
    let plain = server.create_database().await?.replace("127.0.0.1", "localhost");
    let file = |name: &str| certificates.path().join(name).display().to_string();
    let cli = |query: &str| Cli::new(&format!("url = \"{plain}?sslmode=verify-full{query}\""));
    let (ca, crt, key) = (file("ca.crt"), file("client.crt"), file("client.key"));

    let known = cli(&format!("&sslrootcert={ca}"))?;
    known.succeeds(&["migrate", "up"])?;
    known.succeeds(&["check"])?;
    for arguments in ["run", "check"] {
        cli("")?.fails(&[arguments], &["UnknownIssuer", "sslrootcert=FILE"])?;
    }
    // The certificate is valid only for `localhost`.
    let by_address = plain.replace("localhost", "127.0.0.1");
    for mode in ["verify-ca", "require"] {
        Cli::new(&format!("url = \"{by_address}?sslmode={mode}&sslrootcert={ca}\""))?
            .fails(&["status"], &["not valid for name", "hostaddr"])?;
    }
    let guest = |query: &str| {
        Cli::new(&format!(
            "url = \"{}?sslmode=verify-full&sslrootcert={ca}{query}\"",
            plain.replace("postgres@", "guest@")
        ))
    };
    guest("")?.fails(&["run"], &["certificate", "sslcert=FILE&sslkey=FILE"])?;
    // The certificate is issued to "client", so the handshake succeeds but authentication as `guest` fails.
    guest(&format!("&sslcert={crt}&sslkey={key}"))?
        .fails(&["run"], &["certificate authentication failed"])?;

    let (code, output) = cli("&sslrootcert=/no/such.crt&sslpassword=hunter2")?.command(&["run"])?;
    ensure!(code == Some(78) && output.contains("sslrootcert=/no/such.crt"), "{code:?} {output}");
    ensure!(output.contains("sslpassword") && !output.contains("hunter2"), "{output}");
    Ok(())
}
