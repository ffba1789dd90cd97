//! Generates TLS certificates signed by a throwaway certificate authority (CA).

use std::path::Path;
use std::process::Command;

use anyhow::{Result, ensure};

const SCRIPT: &str = r"
    set -eu
    new() { openssl req -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -days 2 $@; }
    for name in ca stranger; do
      new -x509 -keyout $name.key -out $name.crt -subj /CN=$name -addext basicConstraints=critical,CA:true
    done
    for name in server client; do
      new -keyout $name.key -out $name.csr -subj /CN=$name
      printf 'subjectAltName=DNS:localhost\nbasicConstraints=CA:false\n' >$name.ext
      openssl x509 -req -days 2 -in $name.csr -CA ca.crt -CAkey ca.key -CAcreateserial -extfile $name.ext -out $name.crt
    done
    cat server.crt server.key >server.pem
    cp ca.crt clients.pem
";

/// Generates test certificates in `directory`.
///
/// - `ca.crt`: the CA that signs the server and client certificates.
/// - `server.crt` and `server.key`: valid for the name `localhost`, but not for any IP address.
/// - `client.crt` and `client.key`: a client certificate.
/// - `stranger.crt`: an unrelated CA that has signed neither certificate.
/// - `server.pem`: the server certificate and key in one file, for use as a key store.
/// - `clients.pem`: a copy of `ca.crt`, for use as a trust store.
///
/// # Errors
/// Returns an error if `openssl` fails. The error includes its output.
pub fn make_certificates(directory: &Path) -> Result<()> {
    let output = Command::new("sh").arg("-c").arg(SCRIPT).current_dir(directory).output()?;
    ensure!(output.status.success(), "openssl: {}", String::from_utf8_lossy(&output.stderr));
    Ok(())
}
