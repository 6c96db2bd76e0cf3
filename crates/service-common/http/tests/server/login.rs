//! The login by HTTP Basic.

use crate::support::*;
use base64::Engine;
use headwater_harness::wait::until;

const USERS: &str = "\u{feff}# users\r\nalice: sé:cret,admin\r\nbob = builder , guest\r\n";

fn basic(credentials: impl AsRef<[u8]>) -> String {
    format!("authorization: Basic {}", base64::prelude::BASE64_STANDARD.encode(credentials))
}

#[tokio::test]
async fn confluents_settings_ask_for_a_user_with_a_role() {
    let folder = tempfile::tempdir().unwrap();
    let users = file(&folder, "users", USERS);
    let module = "org.eclipse.jetty.jaas.spi.PropertyFileLoginModule";
    let jaas = format!("Props {{ {module} required file=\"{users}\" debug=\"false\"; }};");
    let server = start(&format!(
        "authentication.method=BASIC
         authentication.realm=Props
         authentication.roles=admin,developer
         authentication.skip.paths=/open/*,/one
         java.security.auth.login.config={}",
        file(&folder, "jaas", &jaas)
    ))
    .await;
    for alice in [basic("alice:sé:cret"), basic(b"alice:s\xe9:cret")] {
        assert_eq!(server.ask("GET /", &[&alice]).await.brief(), (200, "User:alice"));
    }
    assert_eq!(server.ask("GET /", &[&basic("bob:builder")]).await.status, 403);
    for wrong in [basic("alice:"), basic("eve:builder"), basic("alice"), "authorization: x".into()]
    {
        assert_eq!(server.ask("GET /", &[&wrong]).await.status, 401, "{wrong}");
    }
    let _clock = stop_clock();
    let upload = server.post("/length", 10 << 20).await;
    assert_eq!(upload.brief(), (401, "<Unauthorized>"));
    assert!(upload.head.contains("www-authenticate: Basic realm=\"Props\""), "{upload:?}");
    for (paths, status) in [
        (&["/open", "/open/a", "/one", "/healthz"][..], 200),
        (&["/", "/metrics", "/opened", "/one/a", "/open/../a", "/open/%2E./a"], 401),
    ] {
        for path in paths {
            assert_eq!(server.ask(&format!("GET {path}"), &[]).await.status, status, "{path}");
        }
    }
    assert_eq!(server.ask("POST /healthz", &[]).await.status, 401);
}

#[tokio::test]
async fn a_changed_users_file_takes_effect() {
    let folder = tempfile::tempdir().unwrap();
    let server = start(&format!("authentication.users.file={}", file(&folder, "u", USERS))).await;
    assert_eq!(server.ask("GET /", &[&basic("bob:builder")]).await.status, 200);
    let mut long = server.send(head("GET /watched", &[&basic("bob:builder")])).await;
    read_until(&mut long, "200 OK").await;
    read_until(&mut long, "\r\n\r\n").await;
    file(&folder, "u", "carol: new");
    assert_eq!(Answer::read(long).await.body, "", "the response is cut off");
    until(async || server.ask("GET /", &[&basic("carol:new")]).await.status == 200).await;
    assert_eq!(server.ask("GET /", &[&basic("bob:builder")]).await.status, 401);
}

#[tokio::test]
async fn the_nodes_own_login_counts_beside_the_others() {
    let folder = tempfile::tempdir().unwrap();
    let users = file(&folder, "u", USERS);
    let server =
        start(&format!("authentication.users.file={users}\nauthentication.node.user.info=n:a:b"))
            .await;
    assert_eq!(server.ask("GET /", &[&basic("n:a:b")]).await.brief(), (200, "User:n"));
    let began = std::time::Instant::now();
    for guess in ["n:a", "n:b"] {
        assert_eq!(server.ask("GET /", &[&basic(guess)]).await.status, 401);
    }
    assert!(began.elapsed().as_secs() >= 1, "the second guess has not waited");
    assert_eq!(server.ask("GET /", &[&basic("bob:builder")]).await.status, 200);
}
