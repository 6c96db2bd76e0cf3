//! `headwater schema delete` and `headwater schema compatibility`.

use super::{Desk, ORDER};
use serde_json::json;
use std::io::Write;
use std::net::TcpStream;

/// Registers `ORDER` as `o`, and saves a file that is not compatible with it.
async fn with_order() -> Desk {
    let desk = Desk::new().await;
    desk.save("order.avsc", ORDER);
    desk.save("tax.avsc", ORDER.replace("}]", r#"}, {"name": "tax", "type": "int"}]"#));
    desk.ok("schema register o order.avsc", "");
    desk
}

#[tokio::test(flavor = "multi_thread")]
async fn a_level_is_set_inherited_and_removed() {
    let desk = with_order().await;
    let level =
        |line: &str| desk.json(&format!("schema compatibility{line}"))["compatibility"].clone();
    assert_eq!(
        desk.json("schema compatibility"),
        json!({ "subject": null, "compatibility": "BACKWARD" })
    );
    desk.fails("schema check o tax.avsc", "", 1, &["not compatible"]);
    for _ in 0..2 {
        assert_eq!(level(" o --set none"), "NONE");
    }
    desk.ok("schema check o tax.avsc", "");
    assert_eq!(level(" --set FULL"), "FULL");
    assert_eq!(level(" :.eu: --set FORWARD"), "FORWARD");
    assert_eq!([" o", " :.eu:"].map(level), ["NONE", "FORWARD"]);
    for (subject, inherited) in [("other", "FULL"), (":.eu:o", "FORWARD"), (":.us:o", "BACKWARD")] {
        let (code, out, errors) = desk.run(&format!("schema compatibility {subject}"), "");
        assert_eq!((code, out.split_whitespace().next_back()), (0, Some(inherited)));
        assert!(errors.contains("does not exist, and this level is inherited"), "{errors}");
    }
    for _ in 0..2 {
        assert_eq!(level(" o --unset"), "FULL");
    }
    desk.fails("schema compatibility o --set strict", "", 2, &["BACKWARD_TRANSITIVE"]);
    desk.fails("schema compatibility --unset", "", 2, &["SUBJECT"]);
    // An empty shell variable must not change the level of all subjects.
    desk.fails("schema compatibility  --set NONE", "", 2, &["SUBJECT"]);
    assert_eq!(level(""), "FULL");
}

#[tokio::test(flavor = "multi_thread")]
async fn removing_a_level_keeps_the_other_settings() {
    let desk = with_order().await;
    let config = |method: &str, body: &str| {
        let mut stream =
            TcpStream::connect(desk.registry.url().trim_start_matches("http://")).unwrap();
        let head = "Host: localhost\r\nConnection: close\r\nContent-Type: application/json";
        write!(stream, "{method} /config/o HTTP/1.1\r\n{head}\r\n").unwrap();
        write!(stream, "Content-Length: {}\r\n\r\n{body}", body.len()).unwrap();
        std::io::read_to_string(stream).unwrap()
    };
    config("PUT", r#"{"normalize": true, "compatibility": "NONE"}"#);
    assert_eq!(desk.json("schema compatibility o")["compatibility"], "NONE");
    assert_eq!(desk.json("schema compatibility o --unset")["compatibility"], "BACKWARD");
    let left = config("GET", "");
    assert!(left.contains(r#""normalize":true"#), "{left}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_permanent_deletion_takes_two_steps() {
    let desk = with_order().await;
    desk.ok("schema compatibility o --set NONE", "");
    desk.ok("schema register o tax.avsc", "");
    for (which, versions) in [("o --version 2", [2]), ("o", [1])] {
        let (soft, id) =
            (format!("schema delete {which}"), format!("schema get --id {}", versions[0]));
        let permanent = format!("{soft} --permanent");
        let deleted = |permanent: bool| json!({ "subject": "o", "versions": versions, "permanent": permanent });
        desk.fails(&permanent, "", 1, &["not soft-deleted yet\n", "without --permanent first"]);
        assert_eq!(desk.json(&soft), deleted(false));
        desk.fails(&soft, "", 1, &["already soft-deleted\n", "--permanent removes it"]);
        desk.ok(&id, "");
        assert_eq!(desk.json(&permanent), deleted(true));
        desk.fails(&permanent, "", 1, &["headwater schema list"]);
        desk.fails(&id, "", 1, &["40403"]);
    }
    desk.fails("schema delete o --version 0", "", 2, &["--version"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_schema_stays_while_another_refers_to_it() {
    let desk = with_order().await;
    desk.save("orders.avsc", r#"{"type": "array", "items": "Order"}"#);
    desk.ok("schema register list orders.avsc --reference Order=o:1", "");
    desk.fails("schema delete o", "", 1, &["refer to it first"]);
    assert!(desk.ok("schema delete list", "").ends_with("soft-deleted\n"));
    desk.ok("schema delete o", "");
}
