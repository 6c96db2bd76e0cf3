//! Calls each route of a service without, with too little and with enough permission.

use super::PATIENCE;
use crate::access::Route;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use headwater_client::AdminClient;
use headwater_security::acl::{Acl, EVERYONE, Operation, Resource, ResourceType, effect};
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::time::timeout;

/// The name of each topic, group and connector that [`check_routes`] uses. Its subject is `guarded-value`.
const GUARDED: &str = "guarded";

/// It has a login and no ACL.
const NOBODY: &str = "nobody";

/// Each resource with each operation, and the user who has only that ACL.
fn grants() -> impl Iterator<Item = (String, Resource<'static>, Operation)> {
    use Operation::*;
    let resources = [
        ("topic", Resource::literal(ResourceType::Topic, GUARDED)),
        ("other", Resource::literal(ResourceType::Topic, "other")),
        ("group", Resource::literal(ResourceType::Group, GUARDED)),
        ("connector", Resource::literal(ResourceType::Group, "connect-guarded")),
        ("cluster", Resource::CLUSTER),
    ];
    let operations = [
        Read,
        Write,
        Create,
        Delete,
        Alter,
        Describe,
        ClusterAction,
        DescribeConfigs,
        AlterConfigs,
    ];
    let all = resources.into_iter().flat_map(move |(kind, resource)| {
        operations.map(|operation| (format!("{kind}_{operation}"), resource, operation))
    });
    // A broker refuses an ACL that grants nothing, such as CREATE on a group.
    all.filter(|(_, resource, operation)| {
        Acl::allow(EVERYONE, *operation, *resource)
            .is_ok_and(|acl| effect::check_acl(&acl, |_| false).is_ok())
    })
}

/// The users that [`check_routes`] needs, such as `nobody` and `topic_READ`. Each one's password is its name.
pub fn route_users() -> Vec<String> {
    grants().map(|(user, ..)| user).chain([NOBODY.to_owned()]).collect()
}

/// The value of `Authorization`.
pub fn basic(user: &str, password: &str) -> String {
    format!("Basic {}", STANDARD.encode(format!("{user}:{password}")))
}

/// Gives the [`route_users`] their ACLs, and calls all routes of the service at `http://HOST:PORT`. They have `1` for
/// each parameter that names no resource, and `{}` as their body.
///
/// A route with a declared permission must deny exactly the users who lack it. A route that its handler decides, or one
/// with further checks, needs a test of its own too.
///
/// # Panics
/// A route answers wrongly.
pub async fn check_routes(url: &str, admin: &AdminClient, routes: &[Route]) {
    let allow =
        |(user, resource, operation)| Acl::allow(&format!("User:{user}"), operation, resource);
    let acls = grants().map(allow).collect::<Result<_, _>>().expect("valid ACLs");
    assert!(admin.create_acls(acls).await.iter().all(Result::is_ok));
    let (mut wrong, mut has_acls) = (Vec::new(), false);
    for route in routes {
        let name = if route.path.contains("{subject}") { "guarded-value" } else { GUARDED };
        let fill = |segment| match segment {
            "{topic}" | "{group}" | "{connector}" => GUARDED,
            "{subject}" => name,
            _ if segment.starts_with('{') => "1",
            _ => segment,
        };
        let path = route.path.split('/').map(fill).collect::<Vec<_>>().join("/");
        let request = format!("{} {path}", route.method);
        assert_eq!(call(url, &request, None).await.0, 401, "{request} without a login");
        let Some((needed, resource)) = route.need.on(name) else { continue };
        let (kind, name) = resource.in_acls();
        let resource = Resource::literal(kind, &name);
        let is_enough = |on: Resource<'_>, has: Operation| {
            (on == resource && implies(has, needed))
                || (needed == Operation::Create && has == needed && on == Resource::CLUSTER)
        };
        let mut users: Vec<_> =
            grants().map(|(user, on, has)| (is_enough(on, has), user)).collect();
        users.push((false, NOBODY.to_owned()));
        users.sort();
        // A handler's further check may still deny, but for another permission.
        let mark = format!("lacks the permission {needed} on {}", in_denial(route));
        let is_denied = async |user: &str| {
            let (status, body) = call(url, &request, Some(user)).await;
            assert_ne!(status, 401, "{request} as {user}: {body}");
            status == 403 && (route.also.is_empty() || body.contains(&mark))
        };
        if !std::mem::replace(&mut has_acls, true) {
            let (_, enough) = users.last().expect("users");
            let mut ticks = tokio::time::interval(Duration::from_millis(100));
            let arrived = async {
                while is_denied(enough).await {
                    ticks.tick().await;
                }
            };
            timeout(PATIENCE, arrived).await.expect("the service to read the new ACLs");
        }
        for (is_enough, user) in users {
            if is_denied(&user).await == is_enough {
                wrong.push(format!("{request} as {user}"));
            }
        }
    }
    assert!(wrong.is_empty(), "wrongly allowed or denied: {wrong:#?}");
}

/// The resource of a route's own permission, as a denial names it.
fn in_denial(route: &Route) -> &'static str {
    use crate::access::Need;
    match route.need {
        Need::Topic(_) | Need::Subject(_) => "the topic guarded",
        Need::Group(_) => "the group guarded",
        Need::Connector(_) => "the group connect-guarded",
        _ => "the cluster",
    }
}

/// Kafka's rule, written down apart from the authorizer.
fn implies(has: Operation, needed: Operation) -> bool {
    use Operation::*;
    has == needed
        || matches!(
            (has, needed),
            (Read | Write | Delete | Alter, Describe) | (AlterConfigs, DescribeConfigs)
        )
}

/// The status, and the rest of the answer if it is an error. A success may stream without end.
async fn call(url: &str, request: &str, user: Option<&str>) -> (u16, String) {
    let login = user.map(|user| format!("authorization: {}\r\n", basic(user, user)));
    let text = format!(
        "{request} HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\ncontent-type: application/json\r\n\
         {}content-length: 2\r\n\r\n{{}}",
        login.unwrap_or_default()
    );
    let exchange = async {
        let stream = TcpStream::connect(url.trim_start_matches("http://")).await?;
        let (mut stream, mut answer) = (BufReader::new(stream), String::new());
        stream.write_all(text.as_bytes()).await?;
        stream.read_line(&mut answer).await?;
        let status = answer.split(' ').nth(1).and_then(|it| it.parse().ok()).unwrap_or(0);
        while matches!(status, 401 | 403) && stream.read_line(&mut answer).await? > 0 {}
        std::io::Result::Ok((status, answer))
    };
    timeout(PATIENCE, exchange).await.expect("an answer in time").expect("an answer")
}
