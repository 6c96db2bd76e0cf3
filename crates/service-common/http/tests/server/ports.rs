//! The ports of a service that is down.

use crate::support::*;
use axum::Router;
use axum::routing::get;
use headwater_client::internal::http::Call;
use headwater_harness::wait::until;
use headwater_http::{HttpSettings, Ports, Server, Service};
use tokio::sync::oneshot;

#[tokio::test]
async fn a_port_gives_the_reason_until_its_service_serves_and_again_afterwards() {
    let ports = Ports::new(|page| page.push_str("extra 1\n"));
    let standby = ports.clone();
    tokio::spawn(async move { standby.stand_by("test", || "no topic".to_owned()).await });
    assert!(!ports.are_bound());
    drop(ports.lend(Server::bind(HttpSettings::loopback())).await.unwrap());
    let endpoint = ports.first().await;
    let ask = async |path: &str| {
        let url = format!("{endpoint}{path}");
        let answer = Call { timeout: PATIENCE, ..Call::get(&url) }.send().await.unwrap();
        (answer.status, String::from_utf8(answer.body.into()).unwrap())
    };
    for _ in 0..2 {
        assert_eq!(ask("/healthz").await.0, 200);
        assert_eq!(ask("/readyz").await, (503, "no topic\n".to_owned()));
        assert!(matches!(ask("/").await, (503, text) if text.contains(r#""message":"no topic""#)));
        assert!(ask("/metrics").await.1.ends_with("extra 1\n"));

        let server = ports.lend(Server::bind(HttpSettings::loopback())).await.unwrap();
        assert_eq!(server.urls().first(), Some(&endpoint));
        let (stop, stopped) = oneshot::channel::<()>();
        let service = Service::new("test", Router::new().route("/", get("hello")));
        let served = tokio::spawn(server.serve(service, async { drop(stopped.await) }));
        ports.handed_over().await;
        assert_eq!(ask("/").await, (200, "hello".to_owned()));
        assert!(ask("/metrics").await.1.ends_with("extra 1\n"));
        drop(stop);
        served.await.unwrap();
    }
    ports.release();
    until(async || Call::get(&endpoint.to_string()).send().await.is_err()).await;
}
