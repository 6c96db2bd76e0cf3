//! Tests HTTPS on the admin port, and the credentials required for requests that change the broker's state.

use crate::security::tls::{METRICS, PATIENCE};
use headwater_broker::ServerConfig;
use headwater_broker::internal::check_certificates;
use headwater_broker::testing::{TestBroker, TestSecurity};
use headwater_client::Security;
use headwater_client::internal::http::Call;

#[tokio::test]
async fn a_change_needs_the_token_or_a_listed_certificate() {
    /// The HTTP status of a request that passed the access check. It is 404 because the requested topic does not exist.
    const PASSED: u16 = 404;
    let security = TestSecurity::new().mutual_tls();
    let broker = TestBroker::start_with(security.settings().chain([
        METRICS,
        ("ssl.client.auth", "required"),
        ("metrics.ssl.enable", "true"),
        ("metrics.changes.token", "sesame"),
        ("metrics.changes.principals", "User:carol; User:alice"),
    ]));
    let address = broker.metrics_address().unwrap();
    for (method, path, user, header, status) in [
        ("GET", "healthz", "", "", 200),
        ("POST", "compact", "", "", 401),
        ("PUT", "log-level", "", "Bearer ", 401),
        ("POST", "compact", "bob", "Bearer sesam", 401),
        ("POST", "compact", "", "bearer sesame", PASSED),
        ("POST", "compact", "alice", "", PASSED),
    ] {
        let mut properties = security.client_properties(user);
        properties.retain(|(name, _)| {
            !user.is_empty() || !["ssl.key.pem", "ssl.certificate.pem"].contains(&name.as_str())
        });
        let (tls, url) =
            (Security::from_properties(properties).unwrap(), format!("https://{address}/{path}"));
        let headers = vec![("authorization", header.to_owned())];
        let call = Call { method, headers, tls: Some(&tls), timeout: PATIENCE, ..Call::get(&url) };
        assert_eq!(call.send().await.unwrap().status, status, "{path} {user} {header}");
    }
    assert!(Call::get(&format!("http://{address}/healthz")).send().await.is_err());
}

#[tokio::test]
async fn a_page_of_another_site_is_rejected() {
    let broker = TestBroker::start_with([METRICS]);
    let url = format!("http://{}/compact", broker.metrics_address().unwrap());
    for (header, value, status) in [
        ("origin", "http://other.example", 403),
        ("sec-fetch-site", "cross-site", 403),
        ("sec-fetch-site", "same-origin", 404),
    ] {
        let headers = vec![(header, value.to_owned())];
        let call = Call { headers, timeout: PATIENCE, ..Call::post(&url) };
        assert_eq!(call.send().await.unwrap().status, status, "{header}: {value}");
    }
}

#[test]
fn invalid_admin_port_security_settings_fail_startup() {
    for (name, value, reason) in [
        ("metrics.changes.token", " ", "is empty"),
        ("metrics.changes.principals", "CN=a", "User:CN=a"),
        ("metrics.changes.principals", "User:a", "needs metrics.ssl.enable"),
        ("metrics.ssl.enable", "true", "set ssl.keystore.location"),
    ] {
        let error = check_certificates(&ServerConfig::builder().set(name, value).build().unwrap())
            .unwrap_err();
        assert!(error.contains(reason), "{error}");
    }
}
