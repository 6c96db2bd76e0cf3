//! Sends requests to the catalog with a token, with OAuth or with an AWS signature.

use crate::settings::{
    AUDIENCE, AUTH_TYPE, AUTHORITY, CREDENTIAL, HEADERS, KEY_ID, OAUTH_URI, RESOURCE, SCOPE,
    SIGNING_KEY, SIGNING_NAME, SIGNING_REGION, SIGNING_SECRET, SIGNING_TOKEN, SIGV4, TIMEOUT,
    TOKEN, URI,
};
use crate::store;
use futures_util::TryStreamExt;
use headwater_client::internal::TokenResponse;
use headwater_connector::{Error, Json, Properties, Setting, Settings};
use headwater_s3_sink::RESERVED;
use object_store::aws::{AwsAuthorizer, AwsCredentialProvider};
use object_store::client::{HttpClient, HttpConnector, HttpRequest, ReqwestConnector};
use object_store::signer::{HeaderName, Method, Url};
use object_store::{Certificate, ClientOptions, HeaderMap, HeaderValue};
use percent_encoding::utf8_percent_encode;
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};
use tokio::sync::Mutex;

const ANSWER_BYTES_MAX: usize = store::READ_BYTES_MAX as usize;
/// The header that asks the catalog for keys to the table's files.
const DELEGATION: &str = "x-iceberg-access-delegation";
/// The life of a token whose answer names none.
const UNKNOWN_LIFETIME: Duration = Duration::from_secs(3600);

pub(crate) struct Reply {
    pub status: u16,
    pub body: Vec<u8>,
}

impl Reply {
    /// The message of an error in Iceberg's form. Amazon's own form may repeat the request with its token.
    pub fn message(&self) -> String {
        let answer: Json = serde_json::from_slice(&self.body).unwrap_or_default();
        answer.pointer("/error/message").and_then(Json::as_str).unwrap_or_default().to_owned()
    }
}

pub(crate) struct Session {
    /// The catalog's URL, without a final slash.
    pub url: String,
    http: HttpClient,
    headers: HeaderMap,
    login: Login,
    /// Whether requests ask for vended keys.
    wants_keys: AtomicBool,
}

enum Login {
    /// No login, or a fixed token among the headers.
    Fixed,
    OAuth {
        url: String,
        form: String,
        token: Mutex<Option<Token>>,
    },
    Signature {
        credentials: AwsCredentialProvider,
        service: String,
        region: String,
    },
}

struct Token {
    header: HeaderValue,
    received: Instant,
    /// Half of its life.
    renew_after: Duration,
}

pub(crate) fn encode(text: &str) -> String {
    utf8_percent_encode(text, RESERVED).to_string()
}

fn wrong(setting: Setting, reason: &str) -> Error {
    Error::fatal(format_args!("{}: {reason}", setting.name))
}

fn url(setting: Setting, text: &str) -> Result<String, Error> {
    let is_bare = |it: &Url| {
        ["http", "https"].contains(&it.scheme())
            && !it.authority().contains('@')
            && it.query().or(it.fragment()).is_none()
    };
    let url = Url::parse(text).ok().filter(is_bare);
    let url =
        url.ok_or_else(|| wrong(setting, "write it as https://HOST:PORT/PATH, without a login"))?;
    Ok(url.into())
}

fn secret_header(setting: Setting, text: &str) -> Result<HeaderValue, Error> {
    let value = HeaderValue::from_str(text.trim()).ok().filter(|_| text.is_ascii());
    let mut value = value.ok_or_else(|| wrong(setting, "it cannot stand in a header"))?;
    value.set_sensitive(true);
    Ok(value)
}

impl Session {
    /// `properties` are the settings below `iceberg.catalog.`.
    pub fn new(settings: &Settings, properties: &Properties) -> Result<Self, Error> {
        let url = url(URI, settings.text(URI))?.trim_end_matches('/').to_owned();
        let login = Login::new(settings, properties, &url)?;
        let mut headers = HeaderMap::new();
        headers.insert("content-type", HeaderValue::from_static("application/json"));
        for (name, value) in settings.each(HEADERS) {
            let name: HeaderName = name.parse().map_err(|_| wrong(HEADERS, "a name is invalid"))?;
            headers.insert(name, secret_header(HEADERS, value)?);
        }
        if let Some(token) = settings.get(TOKEN) {
            headers.insert("authorization", secret_header(TOKEN, &format!("Bearer {token}"))?);
        }
        let is_plain = |url: &str| url.starts_with("http:");
        let token_url = if let Login::OAuth { url, .. } = &login { url } else { &url };
        let mut options = ClientOptions::new()
            .with_timeout(settings.millis(TIMEOUT).unwrap_or_default())
            .with_allow_http(is_plain(&url) || is_plain(token_url))
            .with_no_system_certificates(is_plain(&url) && is_plain(token_url));
        if let Some(pem) = settings.get(AUTHORITY) {
            let certificates = Certificate::from_pem_bundle(pem.as_bytes()).unwrap_or_default();
            if certificates.is_empty() {
                return Err(wrong(AUTHORITY, "it holds no certificate in PEM"));
            }
            options = options.with_no_system_certificates(true);
            options = certificates.into_iter().fold(options, ClientOptions::with_root_certificate);
        }
        let http = ReqwestConnector::default().connect(&options).map_err(Error::fatal)?;
        let wants_keys = settings.get(KEY_ID).is_none() && !headers.contains_key(DELEGATION);
        Ok(Self { url, http, headers, login, wants_keys: wants_keys.into() })
    }

    /// Sends a `POST` if there is a body, and otherwise a `GET`.
    pub async fn send(&self, path: &str, body: Option<&Json>) -> Result<Reply, Error> {
        let reply = self.send_with_login(path, body).await?;
        // Polaris without STS refuses a request for keys, where other catalogs ignore it.
        let cannot_vend =
            reply.status == 400 && reply.message().to_lowercase().contains("credential vending");
        if cannot_vend && self.wants_keys.swap(false, Relaxed) {
            tracing::info!(
                "the catalog vends no keys, so the sink uses the worker's login for the files"
            );
            return self.send_with_login(path, body).await;
        }
        Ok(reply)
    }

    /// It repeats a request only after an expired token.
    async fn send_with_login(&self, path: &str, body: Option<&Json>) -> Result<Reply, Error> {
        let url = format!("{}/{path}", self.url);
        let mut request = request(&url, body.map(Json::to_string))?;
        *request.headers_mut() = self.headers.clone();
        if self.wants_keys.load(Relaxed) {
            request
                .headers_mut()
                .insert(DELEGATION, HeaderValue::from_static("vended-credentials"));
        }
        match &self.login {
            Login::Fixed => {}
            Login::Signature { credentials, service, region } => {
                let failed = |it| {
                    Error::transient(format_args!("the login to AWS has failed: {}", cause(&it)))
                };
                let credential = credentials.get_credential().await.map_err(failed)?;
                let signer = AwsAuthorizer::new(&credential, service, region);
                signer.try_authorize(&mut request, None).map_err(Error::fatal)?;
            }
            Login::OAuth { url, form, token } => {
                let mut token = token.lock().await;
                if let Some(kept) =
                    token.as_ref().filter(|it| it.received.elapsed() < it.renew_after)
                {
                    request.headers_mut().insert("authorization", kept.header.clone());
                    let reply = self.execute(request.clone()).await?;
                    if ![401, 419].contains(&reply.status) {
                        return Ok(reply);
                    }
                }
                let new = token.insert(self.fetch_token(url, form).await?);
                request.headers_mut().insert("authorization", new.header.clone());
            }
        }
        self.execute(request).await
    }

    async fn fetch_token(&self, url: &str, form: &str) -> Result<Token, Error> {
        let mut request = request(url, Some(form.to_owned()))?;
        if url.starts_with(&format!("{}/", self.url)) {
            // A header may choose the catalog's realm.
            *request.headers_mut() = self.headers.clone();
            request.headers_mut().remove("authorization");
        }
        let form = HeaderValue::from_static("application/x-www-form-urlencoded");
        request.headers_mut().insert("content-type", form);
        let Reply { status, body } = self.execute(request).await?;
        let answer = TokenResponse::parse(status, &body);
        let Some(token) = answer.token else {
            let text = format!("{url} gives no token ({status} {})", answer.code);
            return Err(match answer.is_transient {
                true => Error::transient(text),
                false => Error::fatal(format_args!(
                    "{text}: check {} and {}",
                    CREDENTIAL.name, SCOPE.name
                )),
            });
        };
        let header = secret_header(OAUTH_URI, &format!("Bearer {token}"))?;
        let renew_after = answer.lifetime.unwrap_or(UNKNOWN_LIFETIME) / 2;
        Ok(Token { header, received: Instant::now(), renew_after })
    }

    async fn execute(&self, request: HttpRequest) -> Result<Reply, Error> {
        let host = request.uri().authority().map(ToString::to_string).unwrap_or_default();
        let failed = |it| match cause(&it) {
            text if text.contains("peer certificate") => {
                wrong(AUTHORITY, &format!("{host} is not trusted: {text}"))
            }
            text => Error::transient(format_args!("{host} does not answer: {text}")),
        };
        let (head, body) = self.http.execute(request).await.map_err(failed)?.into_parts();
        let (mut chunks, mut body) = (body.bytes_stream(), Vec::new());
        while let Some(chunk) = chunks.try_next().await.map_err(failed)? {
            if body.len() + chunk.len() > ANSWER_BYTES_MAX {
                return Err(Error::fatal(format_args!(
                    "an answer of {host} has more than {ANSWER_BYTES_MAX} bytes: expire the table's snapshots"
                )));
            }
            body.extend_from_slice(&chunk);
        }
        Ok(Reply { status: head.status.as_u16(), body })
    }
}

impl Login {
    fn new(settings: &Settings, properties: &Properties, catalog: &str) -> Result<Self, Error> {
        let (kind, credential) = (settings.text(AUTH_TYPE), settings.get(CREDENTIAL));
        let has_token = credential.or(settings.get(TOKEN)).is_some();
        let signs = settings.flag(SIGV4) || kind == "sigv4";
        if has_token && (signs || kind == "none") || !has_token && kind == "oauth2" {
            return Err(wrong(
                AUTH_TYPE,
                "give a token or a credential for oauth2, and neither for sigv4 or none",
            ));
        } else if signs {
            let region = settings
                .get(SIGNING_REGION)
                .map_or_else(|| store::region(properties), str::to_owned);
            let service = settings.text(SIGNING_NAME).to_owned();
            secret_header(SIGNING_NAME, &service)?;
            let mut login = properties.clone();
            login.retain(|name, _| name.starts_with("client."));
            login.insert("client.region".to_owned(), region.clone());
            for (name, setting) in [
                ("s3.access-key-id", SIGNING_KEY),
                ("s3.secret-access-key", SIGNING_SECRET),
                ("s3.session-token", SIGNING_TOKEN),
            ] {
                login.extend(settings.get(setting).map(|it| (name.to_owned(), it.to_owned())));
            }
            // Only a bucket's client offers the chain of logins. This one sends no request.
            let credentials = store::bucket("catalog", &login)?.credentials().clone();
            return Ok(Self::Signature { credentials, service, region });
        }
        let Some(credential) = credential else { return Ok(Self::Fixed) };
        let (id, secret) =
            credential.split_once(':').map_or((None, credential), |it| (Some(it.0), it.1));
        let fields = [
            ("client_id", id),
            ("client_secret", Some(secret)),
            ("scope", settings.get(SCOPE)),
            ("audience", settings.get(AUDIENCE)),
            ("resource", settings.get(RESOURCE)),
        ];
        let fields =
            fields.into_iter().filter_map(|(name, it)| Some(format!("&{name}={}", encode(it?))));
        let form = format!("grant_type=client_credentials{}", String::from_iter(fields));
        let usual = format!("{catalog}/v1/oauth/tokens");
        let url = url(OAUTH_URI, settings.get(OAUTH_URI).unwrap_or(&usual))?;
        Ok(Self::OAuth { url, form, token: Mutex::default() })
    }
}

fn request(url: &str, body: Option<String>) -> Result<HttpRequest, Error> {
    let method = if body.is_some() { Method::POST } else { Method::GET };
    let mut request = HttpRequest::new(body.unwrap_or_default().into());
    *request.method_mut() = method;
    *request.uri_mut() = url.parse().map_err(|_| Error::fatal(format_args!("{url} is no URL")))?;
    Ok(request)
}

/// The text of the innermost error.
fn cause(error: &(dyn std::error::Error + 'static)) -> String {
    std::iter::successors(Some(error), |it| it.source()).last().unwrap_or(error).to_string()
}
