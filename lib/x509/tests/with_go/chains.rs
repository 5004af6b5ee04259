//! Go generates chains, and says what it thinks of each. `TRIREME_CHAINS` sets their number, and `TRIREME_SEED` chooses others.

use std::io::{BufRead, BufReader};

use base64::{Engine, prelude::BASE64_STANDARD};
use serde::Deserialize;
use trireme_x509::{Purpose, Roots};

#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct Case {
    roots: String,
    chain: Vec<String>,
    /// Empty for a client.
    host: String,
    /// Empty if Go accepts the chain.
    error: String,
    /// Whether a byte of a certificate was changed at random before it was signed.
    damaged: bool,
}

fn verify(case: &Case) -> Result<(), String> {
    let chain: Vec<_> = case.chain.iter().map(|der| BASE64_STANDARD.decode(der).unwrap()).collect();
    let purpose = if case.host.is_empty() { Purpose::Client } else { Purpose::Server };
    let now = "2030-01-01T00:00:00Z".parse().unwrap();
    let verified =
        Roots::from_pem(&case.roots).verify(&chain[0], &chain[1..], purpose, now).map_err(|error| error.to_string())?;
    if purpose == Purpose::Server {
        verified.leaf.check_host(&case.host).map_err(|error| error.to_string())?;
    }
    Ok(())
}

#[test]
fn the_verifier_agrees_with_go_on_generated_chains() {
    let setting = |name: &str, default: &str| std::env::var(name).unwrap_or(default.to_owned());
    let mut go = super::peer(&["chains", &setting("TRIREME_CHAINS", "4000"), &setting("TRIREME_SEED", "1")]);
    let mut accepted = 0;
    let mut refused = 0;
    let mut differences = Vec::new();
    for line in BufReader::new(go.stdout.take().unwrap()).lines().map(Result::unwrap) {
        let case: Case = serde_json::from_str(&line).unwrap();
        match (verify(&case), case.error.as_str()) {
            (Ok(()), "") => accepted += 1,
            // Go tries the paths in another order, and has given up before it came to a result.
            (_, error) if error.contains("attempts limit reached") => {}
            (Ok(()), error) => differences.push(format!("only Go refuses: {error}\n{line}")),
            // Go skips bytes in some places where it expects none.
            (Err(_), "") if case.damaged => {}
            (Err(error), "") => differences.push(format!("only Go accepts: {error}\n{line}")),
            (Err(_), _) => refused += 1,
        }
    }
    assert!(go.wait().unwrap().success());
    assert!(differences.is_empty(), "{} differences:\n{}", differences.len(), differences.join("\n"));
    assert!(accepted > refused / 4 && refused > accepted / 4, "{accepted} accepted and {refused} refused");
}

#[test]
fn every_ca_of_this_machine_is_readable() {
    let installed = rustls_native_certs::load_native_certs().certs;
    assert!(!installed.is_empty(), "the package ca-certificates is missing");
    for der in installed {
        // One old CA has a negative serial number, and Go skips it too.
        let error = trireme_x509::Certificate::from_der(&der).err().filter(|error| !error.0.contains("negative"));
        assert_eq!(error, None, "{}", BASE64_STANDARD.encode(der));
    }
}
