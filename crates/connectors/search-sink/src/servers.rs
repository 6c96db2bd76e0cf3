//! The servers of one cluster: their URLs, the login, and one call that tries each in turn.

use crate::answer::Answer;
use crate::config::{IDLE, PASSWORD, PROTOCOL, TIMEOUT, URL, USER};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use headwater_client::Security;
use headwater_client::http::{Call, KeptConnection};
use headwater_connector::{Error, Finding, Json, Settings};
use std::io::ErrorKind;
use std::time::{Duration, Instant};

const ANSWER_BYTES_MAX: usize = 64 << 20;
const LOGIN_TIMEOUT: Duration = Duration::from_secs(10);
/// Older versions of Elasticsearch need a type for each document.
const ELASTICSEARCH_VERSION_MIN: u32 = 7;

pub(crate) struct Servers {
    /// The first one has answered last.
    urls: Vec<String>,
    authorization: Option<String>,
    tls: Option<Security>,
    timeout: Duration,
    /// The connection to the first server, and the time of its last answer.
    kept: Option<(KeptConnection, Instant)>,
    idle_max: Duration,
}

impl Servers {
    pub fn new(settings: &Settings) -> Result<Self, Finding> {
        let mut tls = Vec::new();
        for (name, value) in settings.given() {
            let short = name.strip_prefix("elastic.https.").or(name.strip_prefix("connection."));
            tls.extend(short.filter(|it| it.starts_with("ssl.")).map(|it| (it, value.as_str())));
        }
        let names_store = |(name, value): &(&str, &str)| {
            let ends = ["location", "certificates", "chain", "key", "pem"];
            !value.is_empty() && ends.iter().any(|end| name.ends_with(end))
        };
        let urls = settings.list(URL);
        let uses_tls = settings.text(PROTOCOL) == "SSL"
            || tls.iter().any(names_store)
            || urls.iter().any(|url| url.starts_with("https:"));
        let urls: Result<Vec<_>, _> = urls.into_iter().map(|it| base(it, uses_tls)).collect();
        let urls = urls.map_err(|reason| Finding::new(URL.name, reason))?;
        if urls.is_empty() {
            return Err(Finding::new(URL.name, "it names no server"));
        }
        tls.push(("security.protocol", "SSL"));
        let tls = uses_tls.then(|| Security::from_properties(tls)).transpose();
        let authorization = match (settings.get(USER), settings.get(PASSWORD)) {
            (Some(user), Some(password)) => {
                Some(format!("Basic {}", BASE64_STANDARD.encode(format!("{user}:{password}"))))
            }
            (None, None) => None,
            _ => return Err(Finding::new(USER.name, "give it together with connection.password")),
        };
        Ok(Self {
            urls,
            authorization,
            tls: tls
                .map_err(|it| Finding::new(URL.name, format_args!("TLS cannot start: {it}")))?,
            timeout: Duration::from_millis(settings.number(TIMEOUT).unsigned_abs()),
            kept: None,
            idle_max: settings.number(IDLE).try_into().map_or(Duration::MAX, Duration::from_millis),
        })
    }

    /// Moves on by `steps` servers, so that tasks spread over them and a retry goes to another.
    pub fn prefer(&mut self, steps: usize) {
        let steps = steps % self.urls.len();
        self.urls.rotate_left(steps);
        self.kept.take_if(|_| steps > 0);
    }

    pub async fn log_in(&mut self) -> Result<(), Error> {
        let answer = self.send("GET", "", &[], self.timeout.min(LOGIN_TIMEOUT)).await?;
        // The server knows the user, who may write without permission to monitor the cluster.
        if answer.status == 403 {
            return Ok(());
        }
        let body = answer.accepted("log in")?;
        let Some(number) = body.pointer("/version/number").and_then(Json::as_str) else {
            return Err(Error::fatal("the server is neither Elasticsearch nor OpenSearch"));
        };
        let major = number.split('.').next().and_then(|it| it.parse::<u32>().ok());
        if body.pointer("/version/distribution").is_none()
            && major.is_some_and(|it| it < ELASTICSEARCH_VERSION_MIN)
        {
            return Err(Error::fatal(format_args!(
                "the server is Elasticsearch {number}; version {ELASTICSEARCH_VERSION_MIN} or later is needed"
            )));
        }
        Ok(())
    }

    /// The error says that no server has answered. `path` is percent-encoded and has no first slash.
    pub async fn call(&mut self, method: &str, path: &str, body: &[u8]) -> Result<Answer, Error> {
        self.send(method, path, body, self.timeout).await
    }

    async fn send(
        &mut self,
        method: &str,
        path: &str,
        body: &[u8],
        timeout: Duration,
    ) -> Result<Answer, Error> {
        let kind = if path.starts_with("_bulk") { "x-ndjson" } else { "json" };
        let mut headers = vec![("content-type", format!("application/{kind}"))];
        headers.extend(self.authorization.clone().map(|value| ("authorization", value)));
        let mut failures = Vec::new();
        let kept = self.kept.take().filter(|(_, since)| since.elapsed() < self.idle_max);
        let mut kept = kept.map(|(connection, _)| connection);
        for (place, base) in self.urls.iter().enumerate() {
            let url = format!("{base}/{path}");
            let call = || Call {
                method,
                url: &url,
                headers: headers.clone(),
                body: body.to_vec(),
                tls: self.tls.as_ref(),
                timeout,
                bytes_max: ANSWER_BYTES_MAX,
            };
            let was_kept = kept.is_some();
            let mut outcome = call().send_on(&mut kept).await;
            // A server or a load balancer may close an idle connection at any time.
            if was_kept && outcome.as_ref().is_err_and(|it| it.kind() != ErrorKind::TimedOut) {
                outcome = call().send_on(&mut kept).await;
            }
            match outcome {
                Ok(response) => {
                    self.prefer(place);
                    self.kept = kept.map(|connection| (connection, Instant::now()));
                    let body = serde_json::from_slice(&response.body).unwrap_or_default();
                    return Ok(Answer { status: response.status, body });
                }
                Err(error) => failures.push(format!("{base}: {error}")),
            }
        }
        Err(Error::transient(format_args!("no server answers: {}", failures.join("; "))))
    }
}

/// The URL with a scheme and without a final slash. No error quotes it, because it may hold a password.
fn base(url: &str, uses_tls: bool) -> Result<String, &'static str> {
    let usual = if uses_tls { "https" } else { "http" };
    let (scheme, rest) = url.split_once("://").unwrap_or((usual, url));
    let rest = rest.trim_end_matches('/');
    let is_odd = |it: char| !it.is_ascii_graphic() || "?#".contains(it);
    if rest.contains('@') {
        Err("put the user in connection.username and the password in connection.password")
    } else if scheme == "http" && uses_tls {
        Err("a URL begins with http, but another URL or setting asks for TLS")
    } else if scheme != usual || rest.is_empty() || rest.contains(is_odd) {
        Err("a URL like https://HOST:9200 is expected")
    } else {
        Ok(format!("{scheme}://{rest}"))
    }
}
