//! Reads the method, the path and the query of a request.

use super::answer::Refusal;
use axum::http::{Method, StatusCode, Uri};
use percent_encoding::percent_decode_str;

pub(super) enum Route {
    Root,
    Health,
    List { expand: Vec<String> },
    Create,
    Connector(String, Action),
    Plugins { connectors_only: bool },
    PluginSettings(String),
    Validate(String),
    Loggers,
    Logger(String),
    SetLogger { name: String, is_cluster: bool },
}

/// A request about one connector.
#[derive(Clone, Copy)]
pub(super) enum Action {
    Info,
    Delete,
    Config,
    PutConfig,
    PatchConfig,
    Status,
    Tasks,
    TaskStatus(usize),
    Restart { include_tasks: bool, only_failed: bool },
    RestartTask(usize),
    Pause,
    Resume,
    Stop,
    Topics,
    ResetTopics,
    Offsets,
    AlterOffsets,
    ResetOffsets,
    Tables,
    Verify,
    Replay,
    VerifyTable,
    TakeOver,
}

const METHODS: [&str; 5] = ["GET", "POST", "PUT", "PATCH", "DELETE"];

type Query = [(String, String)];

impl Route {
    pub fn new(method: &Method, uri: &Uri) -> Result<Self, Refusal> {
        let path = uri.path().trim_matches('/').split('/');
        let path: Result<Vec<_>, _> = path.map(|it| percent_decode_str(it).decode_utf8()).collect();
        let path = path.map_err(|_| Refusal::invalid("The path is not UTF-8"))?;
        let path: Vec<&str> = path.iter().map(|it| &**it).collect();
        let query = form_urlencoded::parse(uri.query().unwrap_or_default().as_bytes());
        let query: Vec<_> = query.into_owned().collect();
        let method = if method == Method::HEAD { "GET" } else { method.as_str() };
        Self::find(method, &path, &query).ok_or_else(|| {
            let has = |method: &&str| Self::find(method, &path, &query).is_some();
            let allowed = METHODS.into_iter().filter(has).collect::<Vec<_>>().join(", ");
            match allowed.is_empty() {
                true => Refusal::missing("HTTP 404 Not Found"),
                false => Refusal::Answer(
                    StatusCode::METHOD_NOT_ALLOWED,
                    format!("HTTP 405 Method Not Allowed: this path takes {allowed}"),
                ),
            }
        })
    }

    fn find(method: &str, path: &[&str], query: &Query) -> Option<Self> {
        Some(match (method, path) {
            ("GET", [""]) => Self::Root,
            ("GET", ["health"]) => Self::Health,
            ("GET", ["connectors"]) => {
                let expand = query.iter().filter(|(name, _)| name == "expand");
                Self::List { expand: expand.map(|(_, value)| value.clone()).collect() }
            }
            ("POST", ["connectors"]) => Self::Create,
            (_, ["connectors", name, rest @ ..]) => {
                Self::Connector((*name).to_owned(), Action::find(method, rest, query)?)
            }
            ("GET", ["connector-plugins"]) => {
                Self::Plugins { connectors_only: flag(query, "connectorsOnly").unwrap_or(true) }
            }
            ("GET", ["connector-plugins", class, "config"]) => {
                Self::PluginSettings((*class).to_owned())
            }
            ("PUT", ["connector-plugins", class, "config", "validate"]) => {
                Self::Validate((*class).to_owned())
            }
            ("GET", ["admin", "loggers"]) => Self::Loggers,
            ("GET", ["admin", "loggers", name]) => Self::Logger((*name).to_owned()),
            ("PUT", ["admin", "loggers", name]) => Self::SetLogger {
                name: (*name).to_owned(),
                is_cluster: query
                    .iter()
                    .any(|it| it.0 == "scope" && it.1.eq_ignore_ascii_case("cluster")),
            },
            _ => return None,
        })
    }
}

impl Action {
    fn find(method: &str, path: &[&str], query: &Query) -> Option<Self> {
        Some(match (method, path) {
            ("GET", []) => Self::Info,
            ("DELETE", []) => Self::Delete,
            ("GET", ["config"]) => Self::Config,
            ("PUT", ["config"]) => Self::PutConfig,
            ("PATCH", ["config"]) => Self::PatchConfig,
            ("GET", ["status"]) => Self::Status,
            ("GET", ["tasks"]) => Self::Tasks,
            ("GET", ["tasks", task, "status"]) => Self::TaskStatus(task.parse().ok()?),
            ("POST", ["tasks", task, "restart"]) => Self::RestartTask(task.parse().ok()?),
            ("POST", ["restart"]) => Self::Restart {
                include_tasks: flag(query, "includeTasks").unwrap_or(false),
                only_failed: flag(query, "onlyFailed").unwrap_or(false),
            },
            ("PUT", ["pause"]) => Self::Pause,
            ("PUT", ["resume"]) => Self::Resume,
            ("PUT", ["stop"]) => Self::Stop,
            ("GET", ["topics"]) => Self::Topics,
            ("PUT", ["topics", "reset"]) => Self::ResetTopics,
            ("GET", ["offsets"]) => Self::Offsets,
            ("PATCH", ["offsets"]) => Self::AlterOffsets,
            ("DELETE", ["offsets"]) => Self::ResetOffsets,
            ("GET", ["tables"]) => Self::Tables,
            ("POST", ["verify"]) => Self::Verify,
            ("POST", ["replay"]) => Self::Replay,
            ("POST", ["verify-table"]) => Self::VerifyTable,
            ("POST", ["take-over"]) => Self::TakeOver,
            _ => return None,
        })
    }
}

/// As in Java, each value but `true` is false.
fn flag(query: &Query, name: &str) -> Option<bool> {
    query.iter().find(|it| it.0 == name).map(|(_, value)| value.eq_ignore_ascii_case("true"))
}
