//! The client of WebHDFS, and the meaning of its errors.
//!
//! A request to the NameNodes is repeated, at each of them in turn. One to a DataNode is sent once, because a second
//! append would double its bytes. A URL may hold the token, so no error shows one.

use super::settings::{NAME_NODES, PAUSE, RETRIES, TOKEN, URL, USER};
use crate::ledger::RECORD_BYTES_MAX;
use crate::name::{path, without_colons};
use bytes::Bytes;
use headwater_client::Security;
use headwater_client::internal::http::{Call, Response, ServiceClient};
use headwater_connector::{Error, Finding, Json, Settings};
use percent_encoding::{AsciiSet, CONTROLS, NON_ALPHANUMERIC, utf8_percent_encode};
use std::io;
use std::time::Duration;

/// A request may take this many seconds, and as long as its body needs at the slowest rate.
const REQUEST_SECONDS: u64 = 60;
const SLOWEST_BYTES_PER_SECOND: u64 = 256 << 10;

/// An error shows this many characters of the server's message.
const MESSAGE_CHARS_MAX: usize = 500;

/// Hadoop's default name for a caller without a login.
const ANONYMOUS: &str = "dr.who";

const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'/');

pub(super) struct WebHdfs {
    name_nodes: ServiceClient,
    /// With it, the DataNodes must use TLS too.
    tls: Option<Security>,
    /// The directory of the URL. It begins and ends with a slash.
    root: String,
    /// The end of each query.
    login: String,
    token: Option<String>,
    retries: i64,
    pause: Duration,
}

/// The answer of a server that has decided.
pub(super) enum Answer {
    Done(Bytes),
    /// A file or its directory does not exist.
    Missing,
    /// The destination exists.
    Exists,
}

impl Answer {
    /// Null, unless the request has succeeded.
    pub fn json(&self) -> Json {
        match self {
            Self::Done(body) => serde_json::from_slice(body).unwrap_or_default(),
            Self::Missing | Self::Exists => Json::Null,
        }
    }

    /// The body of a request that fails only if somebody else has changed the path.
    pub fn done(self, path: &str) -> Result<Bytes, Error> {
        match self {
            Self::Done(body) => Ok(body),
            Self::Missing | Self::Exists => Err(changed(path)),
        }
    }
}

impl WebHdfs {
    pub fn new(settings: &Settings) -> Result<Self, Finding> {
        let (urls, root) = addresses(settings)?;
        let mut ssl = Vec::new();
        for (name, value) in settings.given() {
            let short = name.strip_prefix("hdfs.").filter(|it| it.starts_with("ssl."));
            ssl.extend(short.map(|it| (it, value.as_str())));
        }
        let is_tls = settings.text(URL).starts_with("swebhdfs:")
            || urls.to_ascii_lowercase().contains("https:");
        ssl.extend(is_tls.then_some(("security.protocol", "SSL")));
        let name_nodes = ServiceClient::from_settings(&urls, ssl.clone());
        let name_nodes = name_nodes.map_err(|it| Finding::new(URL.name, it))?;
        let tls = name_nodes.url().starts_with("https:").then(|| {
            Security::from_properties(ssl.into_iter().chain([("security.protocol", "SSL")]))
        });
        let tls = tls.transpose().map_err(|it| Finding::new(URL.name, it))?;
        let token = settings.get(TOKEN).map(|it| it.trim().to_owned());
        let login = match (&token, settings.get(USER)) {
            (Some(_), Some(_)) => {
                return Err(Finding::new(USER.name, "the token names the user, so give only one"));
            }
            (Some(token), None) => format!("&delegation={}", encoded(token)),
            (None, user) => {
                let variable = |name: &str| std::env::var(name).ok().filter(|it| !it.is_empty());
                let user = user.map(str::to_owned).or_else(|| variable("HADOOP_USER_NAME"));
                let user = user.or_else(|| variable("USER"));
                let missing = || Finding::new(USER.name, "give it, or hdfs.delegation.token");
                format!("&user.name={}", encoded(&user.ok_or_else(missing)?))
            }
        };
        let pause = Duration::from_millis(settings.number(PAUSE).unsigned_abs());
        Ok(Self { name_nodes, tls, root, login, token, retries: settings.number(RETRIES), pause })
    }

    /// Asks the active NameNode. `op` is the operation, with its encoded parameters after it.
    pub async fn ask(&self, method: &str, path: &str, op: &str) -> Result<Answer, Error> {
        let url = format!("/webhdfs/v1{}?op={op}{}", self.absolute(path), self.login);
        let mut left = self.retries;
        loop {
            let request = Call { is_repeatable: true, ..call(method, &url, Vec::new()) };
            let read =
                |server: &str, outcome: io::Result<Response>| match self.read(server, outcome) {
                    Err(error) if error.is_transient() => Err(error.to_string()),
                    decided => Ok(decided),
                };
            match self.name_nodes.fail_over(request, read).await {
                Ok(decided) => return decided.map_err(|it| failed(op, path, &it)),
                Err(reasons) if left == 0 => {
                    return Err(failed(op, path, &Error::transient(reasons.join("; "))));
                }
                Err(_) => left -= 1,
            }
            tokio::time::sleep(self.pause).await;
        }
    }

    /// Reads or writes a file at the DataNode that the NameNode names.
    pub async fn transfer(
        &self,
        method: &str,
        path: &str,
        op: &str,
        body: Vec<u8>,
    ) -> Result<Bytes, Error> {
        let answer = self.ask(method, path, &format!("{op}&noredirect=true")).await?.done(path)?;
        let answer: Json = serde_json::from_slice(&answer).unwrap_or_default();
        let refuse = |reason: &str| failed(op, path, &Error::fatal(reason));
        let url = answer.get("Location").and_then(Json::as_str);
        let url = url.ok_or_else(|| refuse("the answer names no DataNode; check store.url"))?;
        if self.tls.is_some() && !url.starts_with("https:") {
            return Err(refuse("the DataNode has no TLS; set dfs.http.policy=HTTPS_ONLY"));
        }
        let server = format!("the DataNode {}", url.split(['/', '?']).nth(2).unwrap_or_default());
        // Hadoop leaves letters outside ASCII as they are.
        let url = utf8_percent_encode(url, CONTROLS).to_string();
        let request = Call { tls: self.tls.as_ref(), ..call(method, &url, body) };
        let outcome = request.send().await;
        self.read(&server, outcome).map_err(|it| failed(op, path, &it))?.done(path)
    }

    /// Returns false if the source is missing, or if the destination exists and must stay.
    pub async fn rename(&self, from: &str, to: &str, overwrites: bool) -> Result<bool, Error> {
        // Without an option, HDFS would move the source into an existing directory.
        let option = if overwrites { "OVERWRITE" } else { "NONE" };
        let op = format!("RENAME&destination={}&renameoptions={option}", self.absolute(to));
        let answer = self.ask("PUT", from, &op).await?;
        let is_refused = answer.json().get("boolean").and_then(Json::as_bool) == Some(false);
        Ok(matches!(answer, Answer::Done(_)) && !is_refused)
    }

    pub async fn make_folder(&self, path: &str) -> Result<(), Error> {
        match self.ask("PUT", path, "MKDIRS").await? {
            Answer::Done(_) => Ok(()),
            Answer::Missing | Answer::Exists => Err(Error::fatal(format!(
                "the directory {path} cannot be made: move the file away"
            ))),
        }
    }

    pub async fn delete(&self, path: &str) -> Result<(), Error> {
        self.ask("DELETE", path, "DELETE&recursive=true").await.map(drop)
    }

    /// Checks by the owner of a new file that the server has accepted the token. One without Kerberos ignores it.
    pub async fn check_owner(&self, path: &str) -> Result<(), Error> {
        let status = self.ask("GET", path, "GETFILESTATUS").await?.json();
        let owner = status.pointer("/FileStatus/owner").and_then(Json::as_str);
        match self.token.is_some() && owner == Some(ANONYMOUS) {
            true => Err(Error::fatal("the server ignores hdfs.delegation.token: give hdfs.user")),
            false => Ok(()),
        }
    }

    /// The length of a file, if it exists.
    pub async fn length(&self, path: &str) -> Result<Option<u64>, Error> {
        let status = self.ask("GET", path, "GETFILESTATUS").await?.json();
        Ok(status.pointer("/FileStatus/length").and_then(Json::as_u64))
    }

    /// The names in a directory. A missing one has none.
    pub async fn names(&self, folder: &str) -> Result<Vec<String>, Error> {
        names(&self.ask("GET", folder, "LISTSTATUS").await?, "")
    }

    /// The first page of the names that sort after `start`.
    pub async fn names_after(&self, folder: &str, start: &str) -> Result<Vec<String>, Error> {
        let op = format!("LISTSTATUS_BATCH&startafter={}", encoded(start));
        names(&self.ask("GET", folder, &op).await?, "/DirectoryListing/partialListing")
    }

    fn absolute(&self, path: &str) -> String {
        encoded(&without_colons(&format!("{}{path}", self.root)))
    }

    /// The error is transient if another server or a later try may succeed.
    fn read(&self, server: &str, outcome: io::Result<Response>) -> Result<Answer, Error> {
        let Response { status, body } = outcome.map_err(|error| match error.to_string() {
            text if text.contains("certificate") => {
                Error::fatal(format!("{server}: {text}; check hdfs.ssl.truststore.location"))
            }
            text => Error::transient(format!("{server}: {text}")),
        })?;
        if (200..300).contains(&status) {
            return Ok(Answer::Done(body));
        }
        let json: Json = serde_json::from_slice(&body).unwrap_or_default();
        let field =
            |pointer: &str| json.pointer(pointer).and_then(Json::as_str).unwrap_or_default();
        let exception = field("/RemoteException/exception");
        let message = field("/RemoteException/message").lines().next().unwrap_or_default();
        let fix = match (exception, status) {
            ("FileNotFoundException", _) => return Ok(Answer::Missing),
            ("FileAlreadyExistsException", _) => return Ok(Answer::Exists),
            // A standby cannot check a token.
            ("SecurityException" | "InvalidToken", _) if message.contains("StandbyException") => {
                None
            }
            ("SecurityException" | "InvalidToken", _) | ("", 401) => {
                Some("give hdfs.user, or a valid hdfs.delegation.token if HDFS uses Kerberos")
            }
            ("AccessControlException" | "AuthorizationException", _) => {
                Some("give the connector's user the permission")
            }
            ("NSQuotaExceededException" | "DSQuotaExceededException", _) => Some("raise the quota"),
            ("ParentNotDirectoryException", _) => Some("move the file away"),
            ("", 307) => Some("update Hadoop to a release that knows the parameter noredirect"),
            (_, 408 | 429 | 500..) => None,
            ("", _) => Some("check that the URL names the HTTP port of a NameNode"),
            (_, 400) => Some("check store.url, topics.dir and the login"),
            // A standby, the safe mode and a lack of DataNodes are among these.
            _ => None,
        };
        let message = match &self.token {
            Some(token) => message.replace(token.as_str(), "[hidden]"),
            None => message.to_owned(),
        };
        let message: String = message.chars().take(MESSAGE_CHARS_MAX).collect();
        let reason = format!("{server} answers {status} {exception} {message}");
        let reason = reason.trim_end_matches([' ', '.']);
        Err(match fix {
            Some(fix) => Error::fatal(format!("{reason}; {fix}")),
            None => Error::transient(reason),
        })
    }
}

/// The URLs of the NameNodes with commas, and the directory.
fn addresses(settings: &Settings) -> Result<(String, String), Finding> {
    let wrong = |fix: &str| Finding::new(URL.name, fix);
    let (url, listed) = (settings.text(URL), settings.list(NAME_NODES).join(","));
    if url.contains(['@', '?', '#']) || listed.contains('@') {
        return Err(wrong("give the login in hdfs.user or hdfs.delegation.token, not in a URL"));
    }
    let (scheme, rest) = url.split_once("://").unwrap_or_default();
    let (host, folder) = rest.split_once('/').unwrap_or((rest, ""));
    let urls = match scheme {
        "hdfs" | "webhdfs" | "swebhdfs" if !listed.is_empty() => listed,
        "hdfs" => {
            let fix = "the sink uses WebHDFS, whose address an hdfs:// URL does not tell; list each \
                       NameNode's dfs.namenode.http-address here, as http://HOST:9870";
            return Err(Finding::new(NAME_NODES.name, fix));
        }
        "webhdfs" | "swebhdfs" if host.ends_with(']') || !host.contains(':') => {
            return Err(wrong("add the port, or list the NameNodes in hdfs.webhdfs.urls"));
        }
        "webhdfs" => format!("http://{host}"),
        "swebhdfs" => format!("https://{host}"),
        _ => return Err(wrong("begin it with webhdfs://, swebhdfs:// or hdfs://")),
    };
    let root = match path(folder).map_err(|it| wrong(&it))?.to_string() {
        folder if folder.is_empty() => "/".to_owned(),
        folder => format!("/{folder}/"),
    };
    Ok((urls, root))
}

fn call<'a>(method: &'a str, url: &'a str, body: Vec<u8>) -> Call<'a> {
    let seconds = REQUEST_SECONDS + body.len() as u64 / SLOWEST_BYTES_PER_SECOND;
    Call {
        method,
        headers: vec![
            ("content-type", "application/octet-stream".to_owned()),
            // A cluster may demand it against cross-site requests.
            ("x-xsrf-header", "headwater".to_owned()),
        ],
        body,
        timeout: Duration::from_secs(seconds),
        bytes_max: RECORD_BYTES_MAX as usize,
        ..Call::get(url)
    }
}

fn names(answer: &Answer, within: &str) -> Result<Vec<String>, Error> {
    if matches!(answer, Answer::Missing) {
        return Ok(Vec::new());
    }
    let json = answer.json();
    let all = json.pointer(&format!("{within}/FileStatuses/FileStatus")).and_then(Json::as_array);
    let name = |status: &Json| Some(status.get("pathSuffix")?.as_str()?.to_owned());
    let names: Option<Vec<String>> = all.and_then(|all| all.iter().map(name).collect());
    names.ok_or_else(|| Error::fatal("the server's list of files is malformed; check store.url"))
}

fn encoded(text: &str) -> String {
    utf8_percent_encode(text, RESERVED).to_string()
}

fn failed(op: &str, path: &str, error: &Error) -> Error {
    let text = format!("{} of {path} has failed: {error}", op.split('&').next().unwrap_or(op));
    if error.is_transient() { Error::transient(text) } else { Error::fatal(text) }
}

pub(super) fn changed(path: &str) -> Error {
    Error::transient(format!("another task has changed {path}"))
}
