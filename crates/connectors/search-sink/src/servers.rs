//! The servers of one cluster: their URLs, the login, and one call that tries each in turn.

use crate::answer::Answer;
use crate::config::{IDLE, PASSWORD, PROTOCOL, TIMEOUT, URL, USER};
use headwater_client::internal::http::{Authorization, Call, Response, ServiceClient};
use headwater_connector::{Error, Finding, Json, Settings};
use std::io;
use std::time::Duration;

const ANSWER_BYTES_MAX: usize = 64 << 20;
const LOGIN_TIMEOUT: Duration = Duration::from_secs(10);
/// Older versions of Elasticsearch need a type for each document.
const ELASTICSEARCH_VERSION_MIN: u32 = 7;

pub(crate) struct Servers {
    client: ServiceClient,
    timeout: Duration,
}

impl Servers {
    pub fn new(settings: &Settings) -> Result<Self, Finding> {
        let mut tls = Vec::new();
        for (name, value) in settings.given() {
            let short = name.strip_prefix("elastic.https.").or(name.strip_prefix("connection."));
            tls.extend(short.filter(|it| it.starts_with("ssl.")).map(|it| (it, value.as_str())));
        }
        let urls = settings.list(URL);
        if settings.text(PROTOCOL) == "SSL" || urls.iter().any(|url| url.starts_with("https:")) {
            tls.push(("security.protocol", "SSL"));
        }
        // The URL is no secret setting, so the worker would show its password.
        if urls.iter().any(|url| url.contains('@')) {
            let remedy =
                "put the user in connection.username and the password in connection.password";
            return Err(Finding::new(URL.name, remedy));
        }
        let client = ServiceClient::from_settings(&urls.join(","), tls);
        let client = client.map_err(|error| Finding::new(URL.name, error))?;
        let is_plain_unasked =
            client.url().starts_with("http:") && urls.iter().any(|url| !url.contains("://"));
        if is_plain_unasked && settings.get(PASSWORD).is_some() {
            let remedy = "the password would travel in clear text: begin each URL with https://, or with http:// to \
                send it anyway";
            return Err(Finding::new(URL.name, remedy));
        }
        let login = match (settings.get(USER), settings.get(PASSWORD)) {
            (Some(user), Some(password)) => {
                Some(Authorization::basic(format!("{user}:{password}")))
            }
            (None, None) => None,
            _ => return Err(Finding::new(USER.name, "give it together with connection.password")),
        };
        let idle = settings.number(IDLE).try_into().map_or(Duration::MAX, Duration::from_millis);
        Ok(Self {
            client: client.with_login(login).with_idle_time(idle),
            timeout: Duration::from_millis(settings.number(TIMEOUT).unsigned_abs()),
        })
    }

    /// Moves on by `steps` servers, so that tasks spread over them and a retry goes to another.
    pub fn prefer(&mut self, steps: usize) {
        self.client.rotate(steps);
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
        let path = format!("/{path}");
        let call = Call {
            method,
            headers: vec![("content-type", format!("application/{kind}"))],
            body: body.to_vec(),
            timeout,
            bytes_max: ANSWER_BYTES_MAX,
            // The sink delivers at least once, so it repeats each request that has no answer.
            is_repeatable: true,
            ..Call::get(&path)
        };
        self.client.fail_over(call, read).await.map_err(|failures| {
            Error::transient(format_args!("no server answers: {}", failures.join("; ")))
        })
    }
}

fn read(url: &str, outcome: io::Result<Response>) -> Result<Answer, String> {
    let Response { status, body } = outcome.map_err(|error| format!("{url}: {error}"))?;
    Ok(Answer { status, body: serde_json::from_slice(&body).unwrap_or_default() })
}
