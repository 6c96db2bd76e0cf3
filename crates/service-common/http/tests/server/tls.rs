//! TLS, client certificates, and their reload.

use crate::forwarding::{parts, text};
use crate::support::*;
use bytes::Bytes;
use headwater_client::Security;
use headwater_client::internal::http::Call;
use headwater_harness::wait::until;
use headwater_security::issue::Authority;
use tempfile::TempDir;

fn authority(name: &str) -> Authority {
    Authority::new(name, std::time::SystemTime::now()).unwrap()
}

/// Writes the stores of a server, and gives the settings that name them.
fn stores(folder: &TempDir, authority: &Authority) -> String {
    let key = authority.issue("server", &["127.0.0.1"]).unwrap().key_store();
    let (key, trust) = (file(folder, "key", &key), file(folder, "trust", authority.certificate()));
    format!(
        "listeners=https://127.0.0.1:0\nssl.keystore.location={key}\nssl.truststore.location={trust}"
    )
}

/// The principal that the server sees, for a client with a certificate of `issuer`.
async fn who(server: &Running, trusted: &Authority, issuer: Option<&Authority>) -> Option<String> {
    let own = issuer.map(|issuer| issuer.issue("alice", &[]).unwrap());
    let mut settings =
        vec![("security.protocol", "SSL"), ("ssl.truststore.certificates", trusted.certificate())];
    if let Some(own) = &own {
        settings.push(("ssl.keystore.key", own.key()));
        settings.push(("ssl.keystore.certificate.chain", own.certificate()));
    }
    let (security, url) =
        (Security::from_properties(settings).unwrap(), format!("{}/", server.url));
    let answer = Call { tls: Some(&security), timeout: PATIENCE, ..Call::get(&url) }.send().await;
    answer.ok().map(|answer| String::from_utf8(answer.body.into()).unwrap())
}

#[tokio::test]
async fn a_required_certificate_is_a_login() {
    let (folder, ours, other) = (TempDir::new().unwrap(), authority("ours"), authority("other"));
    let stores = stores(&folder, &ours);
    let server = start(&format!("{stores}\nssl.client.authentication=REQUIRED")).await;
    assert_eq!(who(&server, &ours, Some(&ours)).await.unwrap(), "User:CN=alice");
    assert_eq!(who(&server, &ours, Some(&other)).await, None);
    assert_eq!(who(&server, &ours, None).await, None);
    for (listeners, client_auth, is_taken) in [
        ("https://0.0.0.0:1", "true", true),
        ("https://0.0.0.0:1", "requested", false),
        ("https://0.0.0.0:1,http://0.0.0.0:2", "true", false),
    ] {
        let lines = format!("{stores}\nlisteners={listeners}\nssl.client.auth={client_auth}");
        assert_eq!(settings(&lines).is_ok(), is_taken, "{listeners} {client_auth}");
    }
}

#[tokio::test]
async fn peers_check_each_others_certificates() {
    let folders = [TempDir::new().unwrap(), TempDir::new().unwrap()];
    let peer = start(&(stores(&folders[0], &authority("a")) + "\nssl.client.auth=true")).await;
    let stranger = start(&stores(&folders[1], &authority("b"))).await;
    let forward = async |from: &Running| {
        let url = peer.url.to_string();
        from.forwarder.forward(&url, &parts("/", &[]), Bytes::new(), PATIENCE).await
    };
    assert_eq!(text(forward(&peer).await.unwrap()).await, "User:CN=server");
    assert!(forward(&stranger).await.unwrap_err().is_unsent());
    assert!(forward(&start("").await).await.unwrap_err().is_unsent());
}

#[tokio::test]
async fn a_new_certificate_takes_effect_without_a_restart() {
    let (folder, old, new) = (TempDir::new().unwrap(), authority("old"), authority("renewed"));
    let server = start(&stores(&folder, &old)).await;
    assert_eq!(who(&server, &old, None).await.unwrap(), "User:ANONYMOUS");
    assert_eq!(who(&server, &new, None).await, None);
    stores(&folder, &new);
    until(async || who(&server, &new, None).await.is_some()).await;
}
