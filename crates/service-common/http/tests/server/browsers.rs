//! Pages of other sites, and DNS rebinding.

use crate::support::*;

const FOREIGN: &str = "origin: https://other.example";

#[tokio::test]
async fn a_page_of_another_site_cannot_send_changes() {
    let server = start("").await;
    for (headers, status) in [
        (&[][..], 200),
        (&["origin: http://localhost:1"], 200),
        (&["origin: https://proxy.example", "sec-fetch-site: same-origin"], 200),
        (&[FOREIGN], 403),
        (&["origin: null"], 403),
        (&["origin: http://localhost:2"], 403),
        (&["sec-fetch-site: cross-site"], 403),
        (&["origin: http://localhost:1", "sec-fetch-site: same-site"], 403),
    ] {
        for request in ["POST /", "PUT /", "DELETE /"] {
            assert_eq!(server.ask(request, headers).await.status, status, "{request} {headers:?}");
        }
    }
    let read = server.ask("GET /", &[FOREIGN]).await;
    assert!(read.status == 200 && !read.head.contains("access-control"), "{read:?}");
    let preflight = [FOREIGN, "access-control-request-method: POST"];
    assert_eq!(server.ask("OPTIONS /", &preflight).await.status, 403);
}

#[tokio::test]
async fn an_allowed_page_may_use_the_allowed_methods() {
    let server = start(
        "access.control.allow.origin=https://UI.example/, https://*.team.example
         access.control.allow.methods=get, put",
    )
    .await;
    for origin in ["https://ui.example", "https://a.team.example"] {
        let header = format!("origin: {origin}");
        let answer = server.ask("PUT /", &[&header, "sec-fetch-site: cross-site"]).await;
        assert_eq!(answer.status, 200);
        assert!(answer.head.contains(&format!("access-control-allow-origin: {origin}")));
        assert_eq!(server.ask("POST /", &[&header]).await.status, 403);
        let answer =
            server.ask("OPTIONS /", &[&header, "access-control-request-method: PUT"]).await;
        assert!(answer.status == 204 && answer.head.contains("allow-methods: GET, PUT"));
    }
    for header in [FOREIGN, "origin: https://ui.example.other.example"] {
        assert_eq!(server.ask("PUT /", &[header]).await.status, 403);
    }
    let answer = start("access.control.allow.origin=*").await.ask("POST /", &[FOREIGN]).await;
    assert!(answer.status == 200 && answer.head.contains("allow-origin: *"), "{answer:?}");
    assert!(!answer.head.contains("allow-credentials"), "{answer:?}");
}

#[tokio::test]
async fn a_loopback_listener_answers_only_to_its_own_names() {
    let server = start("host.name=mine\naccess.control.allow.hosts=proxy.example").await;
    let plain = start("").await;
    for host in ["localhost", "LOCALHOST.:80", "a.localhost", "127.0.0.1:80", "[::1]:80"] {
        assert_eq!(plain.ask("GET /", &[&format!("host: {host}")]).await.status, 200, "{host}");
    }
    for (host, status) in [("mine:80", 200), ("proxy.example", 200), ("localhost.example", 403)] {
        let header = format!("host: {host}");
        assert_eq!(server.ask("GET /", &[&header]).await.status, status, "{host}");
        assert_eq!(plain.ask("GET /", &[&header]).await.status, 403, "{host}");
    }
}
