//! The table of a service's routes. It decides on requests, and generates the reference page.

use super::Resource;
use axum::http::Method;
use headwater_security::acl::Operation;
use percent_encoding::percent_decode_str;
use std::borrow::Cow;
use std::fmt;

/// The permission that a route needs. The resource's name is the path's `{topic}`, `{group}`, `{subject}` or `{connector}`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Need {
    /// Any authenticated caller may use the route.
    Login,
    /// An operation on the cluster.
    Cluster(Operation),
    /// An operation on the topic.
    Topic(Operation),
    /// An operation on the group.
    Group(Operation),
    /// An operation on the subject.
    Subject(Operation),
    /// An operation on the connector.
    Connector(Operation),
    /// The handler decides, as this text tells the reader of the docs.
    Handler(&'static str),
}

impl Need {
    /// The operation and the resource, unless the server has nothing to check.
    pub fn on(self, name: &str) -> Option<(Operation, Resource<'_>)> {
        match self {
            Need::Login | Need::Handler(_) => None,
            Need::Cluster(operation) => Some((operation, Resource::Cluster)),
            Need::Topic(operation) => Some((operation, Resource::Topic(name))),
            Need::Group(operation) => Some((operation, Resource::Group(name))),
            Need::Subject(operation) => Some((operation, Resource::Subject(name))),
            Need::Connector(operation) => Some((operation, Resource::Connector(name))),
        }
    }

    /// The segment of the path that names the resource.
    fn parameter(self) -> Option<&'static str> {
        match self {
            Need::Login | Need::Cluster(_) | Need::Handler(_) => None,
            Need::Topic(_) => Some("{topic}"),
            Need::Group(_) => Some("{group}"),
            Need::Subject(_) => Some("{subject}"),
            Need::Connector(_) => Some("{connector}"),
        }
    }
}

impl fmt::Display for Need {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match (self, self.on("")) {
            (Need::Handler(text), _) => formatter.write_str(text),
            (_, None) => formatter.write_str("none"),
            (_, Some((operation, resource))) => {
                write!(formatter, "{operation} on {}", resource.to_string().trim_end())
            }
        }
    }
}

/// One method on one path.
#[derive(Clone, Copy, Debug)]
pub struct Route {
    /// In capitals. `GET` also covers `HEAD`.
    pub method: &'static str,
    /// `{name}` matches one segment, and `{*name}` all the rest. A fixed segment wins over both.
    pub path: &'static str,
    /// The action in the audit log, such as "delete a subject".
    pub action: &'static str,
    /// The server checks this before the handler runs. The handler may check more.
    pub need: Need,
    /// Further permissions that the handler checks, for the docs.
    pub also: &'static str,
    pub(crate) is_change: bool,
}

impl Route {
    /// The audit log has a route at the level `info`, unless it is a `GET`.
    pub const fn new(
        method: &'static str,
        path: &'static str,
        action: &'static str,
        need: Need,
    ) -> Route {
        let is_change = !matches!(method.as_bytes(), b"GET");
        Route { method, path, action, need, also: "", is_change }
    }

    /// The audit log has the route only at the level `debug`, because it reads, moves records, or logs for itself.
    #[must_use]
    pub const fn quiet(self) -> Route {
        Route { is_change: false, ..self }
    }

    /// Tells the reader of the docs about the handler's further checks.
    #[must_use]
    pub const fn and(self, also: &'static str) -> Route {
        Route { also, ..self }
    }

    /// If the path fits: which of the route's segments are fixed. A router prefers the greatest.
    fn rank(&self, segments: &[Cow<'_, str>]) -> Option<Vec<bool>> {
        let mut given = segments.iter();
        let mut rank = Vec::new();
        for own in split(self.path) {
            let (segment, is_fixed) = (given.next()?, !own.starts_with('{'));
            if is_fixed && own != segment {
                return None;
            }
            rank.push(is_fixed);
            if own.starts_with("{*") {
                return Some(rank);
            }
        }
        given.next().is_none().then_some(rank)
    }
}

/// The reason why no route fits.
#[derive(Debug, PartialEq)]
pub(super) enum Miss {
    Path,
    Method,
}

/// The route of a request, and the name of its resource.
pub(super) fn find(
    routes: &'static [Route],
    method: &Method,
    path: &str,
) -> Result<(&'static Route, String), Miss> {
    // A router may see an empty parameter and a slash in this, and so arrive at another route.
    if path.ends_with("//") {
        return Err(Miss::Path);
    }
    let method = if method == Method::HEAD { "GET" } else { method.as_str() };
    // No route can outrank one whose segments are all fixed.
    if !path.contains(['%', '{'])
        && let Some(route) = routes.iter().rfind(|it| it.path == path && it.method == method)
        && route.need.parameter().is_none()
    {
        return Ok((route, String::new()));
    }
    let best = |segments: &[Cow<'_, str>]| {
        let fitting = routes.iter().filter_map(|route| Some((route.rank(segments)?, route)));
        let best = fitting.max_by_key(|(rank, route)| (route.method == method, rank.clone()));
        let (_, route) = best.ok_or(Miss::Path)?;
        if route.method == method { Ok(route) } else { Err(Miss::Method) }
    };
    let decode = |segment| percent_decode_str(segment).decode_utf8().map_err(|_| Miss::Path);
    let decoded = split(path).map(decode).collect::<Result<Vec<_>, _>>()?;
    let route = best(&decoded)?;
    // Some routers decode before they match, and some after. Both must arrive at this route, or at none.
    if path.contains('%')
        && best(&split(path).map(Cow::from).collect::<Vec<_>>())
            .is_ok_and(|other| other.path != route.path)
    {
        return Err(Miss::Path);
    }
    let Some(parameter) = route.need.parameter() else { return Ok((route, String::new())) };
    let named = split(route.path).zip(decoded).find(|(own, _)| *own == parameter);
    named.map(|(_, name)| (route, name.into_owned())).ok_or(Miss::Path)
}

fn split(path: &str) -> impl Iterator<Item = &str> {
    path.trim_end_matches('/').split('/').skip(1)
}

/// The routes as a table for the docs.
pub fn routes_in_markdown(routes: &[Route]) -> String {
    let rows = routes.iter().map(|Route { method, path, action, need, also, .. }| {
        let separator = if also.is_empty() { "" } else { "; " };
        format!("| `{method} {path}` | {action} | {need}{separator}{also} |\n")
    });
    rows.fold("| route | action | permission |\n|---|---|---|\n".to_owned(), |all, row| all + &row)
}

#[cfg(test)]
mod tests {
    use super::*;

    const ROUTES: &[Route] = &[
        Route::new("GET", "/", "root", Need::Login),
        Route::new("GET", "/t/{topic}", "one", Need::Topic(Operation::Read)),
        Route::new("GET", "/t/all", "all", Need::Login),
        Route::new("POST", "/t/{topic}/c:alter", "alter", Need::Topic(Operation::Alter)),
        Route::new("GET", "/s/{*rest}", "rest", Need::Login),
        Route::new("GET", "/g/{name}", "unnamed", Need::Group(Operation::Read)),
        Route::new("GET", "/g", "fixed and unnamed", Need::Group(Operation::Read)),
    ];

    #[test]
    fn a_request_has_one_route_or_none() {
        let found = |action: &'static str, name: &str| Ok((action, name.to_owned()));
        for (method, path, expected) in [
            (Method::GET, "/", found("root", "")),
            (Method::HEAD, "/t/a%2Fb/", found("one", "a/b")),
            (Method::GET, "/t/all", found("all", "")),
            (Method::POST, "/t/a/c%3Aalter", found("alter", "a")),
            (Method::POST, "/t//c:alter", found("alter", "")),
            (Method::GET, "/s/a/b", found("rest", "")),
            (Method::GET, "/t/%61ll", Err(Miss::Path)),
            (Method::GET, "/t/%ff", Err(Miss::Path)),
            (Method::GET, "//t/a", Err(Miss::Path)),
            (Method::GET, "/t/all//", Err(Miss::Path)),
            (Method::GET, "/g/a", Err(Miss::Path)),
            (Method::GET, "/g", Err(Miss::Path)),
            (Method::GET, "/t/{topic}", found("one", "{topic}")),
            (Method::POST, "/t/all", Err(Miss::Method)),
            (Method::DELETE, "/t/a", Err(Miss::Method)),
        ] {
            let outcome = find(ROUTES, &method, path).map(|(route, name)| (route.action, name));
            assert_eq!(outcome, expected, "{method} {path}");
        }
    }
}
