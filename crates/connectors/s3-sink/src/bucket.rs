//! The client of the bucket, and the meaning of its errors.

use crate::access::{self, Address, Environment};
use crate::http::{Endpoint, Reconnecting, element};
use crate::role::Role;
use crate::settings::{
    ACL, AUTHORITY, BUCKET, CONDITIONAL, PART_BYTES, PAUSE, RETRIES, ROLE, SETTINGS, TAGGING,
};
use crate::tags::Tagger;
use futures_util::{StreamExt, TryStreamExt, stream};
use headwater_connector::{Error, Finding, Properties, Settings};
use object_store::aws::{AmazonS3, AmazonS3Builder};
use object_store::client::HttpConnector;
use object_store::{
    BackoffConfig, Certificate, ClientOptions, HeaderMap, HeaderValue, RetryConfig,
};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

/// A request may take so many seconds, and as long as a part needs at the slowest rate.
const REQUEST_SECONDS: u64 = 100;
const SLOWEST_BYTES_PER_SECOND: u64 = 256 << 10;

/// So many partitions commit at a time, and each uploads so many files at a time.
const AT_ONCE: usize = 8;

pub(crate) struct Bucket {
    pub client: AmazonS3,
    /// Starts the uploads. It sends the ACL, which does not belong in the other requests.
    pub creator: AmazonS3,
    pub tagger: Option<Tagger>,
    pub is_conditional: bool,
    /// Whether `If-Match` takes a tag only without its quotes, as on Ceph. It is set once a write has shown that.
    pub has_bare_tags: OnceLock<bool>,
}

impl Bucket {
    pub fn new(settings: &Settings, around: &dyn Environment) -> Result<Self, Finding> {
        let options = access::options(settings, around)?;
        let sending = settings.number(PART_BYTES).unsigned_abs() / SLOWEST_BYTES_PER_SECOND;
        let mut http =
            ClientOptions::new().with_timeout(Duration::from_secs(REQUEST_SECONDS + sending));
        if let Some(pem) = settings.get(AUTHORITY) {
            let certificates = Certificate::from_pem_bundle(pem.as_bytes()).unwrap_or_default();
            if certificates.is_empty() {
                return Err(Finding::new(AUTHORITY.name, "it holds no certificate in PEM"));
            }
            http = http.with_no_system_certificates(true);
            http = certificates.into_iter().fold(http, ClientOptions::with_root_certificate);
        }
        let pause = Duration::from_millis(settings.number(PAUSE).unsigned_abs().max(1));
        let retries = RetryConfig {
            backoff: BackoffConfig { init_backoff: pause, ..BackoffConfig::default() },
            max_retries: settings.number(RETRIES).try_into().unwrap_or_default(),
            ..RetryConfig::default()
        };
        let wrong = |error: object_store::Error| Finding::new(BUCKET.name, cause(&error));
        let builder = |http| {
            let builder =
                AmazonS3Builder::new().with_client_options(http).with_http_connector(Reconnecting);
            options
                .iter()
                .try_fold(builder.with_retry(retries.clone()), |builder, (name, value)| {
                    Ok(builder.with_config(name.parse()?, value))
                })
        };
        let endpoint = |service, Address { url, region }, client: &AmazonS3| {
            let options = match url.starts_with("http:") {
                true => http.clone().with_allow_http(true).with_no_system_certificates(true),
                false => http.clone(),
            };
            let http = Reconnecting.connect(&options).map_err(wrong)?;
            let (credentials, retries) = (Arc::clone(client.credentials()), retries.clone());
            Ok::<_, Finding>(Endpoint { url, service, region, http, credentials, retries })
        };
        let with_login = |http, login| builder(http)?.with_credentials(login).build();
        let mut client = builder(http.clone()).and_then(AmazonS3Builder::build).map_err(wrong)?;
        if let Some(arn) = settings.get(ROLE) {
            let role = Role::new(
                endpoint("sts", access::token_service(settings)?, &client)?,
                arn,
                settings,
            );
            client = with_login(http.clone(), Arc::new(role)).map_err(wrong)?;
        }
        let creator = match settings.get(ACL).and_then(|it| HeaderValue::from_str(it).ok()) {
            Some(acl) => {
                let mut headers = HeaderMap::new();
                headers.insert("x-amz-acl", acl);
                let http = http.clone().with_default_headers(headers);
                with_login(http, Arc::clone(client.credentials())).map_err(wrong)?
            }
            None => client.clone(),
        };
        let tagger = match settings.flag(TAGGING) {
            true => {
                Some(Tagger::new(endpoint("s3", access::bucket(&options), &client)?, settings)?)
            }
            false => None,
        };
        Ok(Self {
            client,
            creator,
            tagger,
            is_conditional: settings.flag(CONDITIONAL),
            has_bare_tags: OnceLock::new(),
        })
    }
}

/// The client of a bucket for another connector, which gives its settings under this sink's names.
pub fn client(given: &Properties) -> Result<AmazonS3, Finding> {
    let first = |all: Vec<Finding>| {
        all.into_iter().next().unwrap_or_else(|| Finding::new(BUCKET.name, "it is required"))
    };
    let settings = Settings::parse(SETTINGS, given).map_err(first)?;
    Ok(Bucket::new(&settings, &access::Process)?.client)
}

/// Runs several requests at a time. The first error drops the others, which is no worse than a crash.
pub(crate) async fn all<T>(
    work: Vec<impl Future<Output = Result<T, Error>>>,
) -> Result<Vec<T>, Error> {
    stream::iter(work).buffer_unordered(AT_ONCE).try_collect().await
}

/// Explains the failure of a request that needs the permission `action` on `key`.
///
/// The text has only the code and the message of an answer, because the rest may repeat tokens and keys.
pub fn explain(error: &(dyn std::error::Error + 'static), action: &str, key: &str) -> Error {
    // A role that cannot be assumed has its explanation already.
    if let Some(explained) = cause(error).downcast_ref::<Error>() {
        return explained.clone();
    }
    let text = error.to_string();
    let element = |name| element(&text, name);
    let status = text.split_once("status code: ").and_then(|(_, rest)| rest.get(..3));
    let code = element("Code").unwrap_or_default();
    let reason = match status.or(element("Code").and(Some("200"))) {
        Some(status) => format!("{status} {code} {}", element("Message").unwrap_or_default()),
        None => cause(error).to_string(),
    };
    let reason = reason.trim_end_matches([' ', '.']);
    let fix = match (status.unwrap_or_default(), code) {
        (
            _,
            "RequestTimeout" | "ExpiredToken" | "RequestTimeTooSkewed" | "KMS.ThrottlingException",
        )
        | (_, "NoSuchUpload" | "IncompleteBody")
        | (_, "QuotaExceeded" | "XMinioAdminBucketQuotaExceeded")
        | ("408" | "409" | "412" | "429", _) => None,
        (_, "InvalidAccessKeyId" | "SignatureDoesNotMatch") => {
            Some("check aws.access.key.id and aws.secret.access.key".to_owned())
        }
        (_, "NoSuchBucket") => Some("create the bucket, or change s3.bucket.name".to_owned()),
        ("400", _) if reason.contains("Content-MD5") => Some("set s3.send.digest=true".to_owned()),
        ("401" | "403", _) => Some(format!("allow {action} to the connector's login")),
        (status, _) if status.starts_with(['3', '4']) || status == "501" => {
            Some("check s3.region, store.url and the settings of encryption".to_owned())
        }
        _ if reason.contains("redirect") => Some("check s3.region".to_owned()),
        _ if reason.contains("peer certificate") => Some(format!("check {}", AUTHORITY.name)),
        _ => None,
    };
    match fix {
        Some(fix) => Error::fatal(format!("{action} of {key} has failed ({reason}): {fix}")),
        None => Error::transient(format!("{action} of {key} has failed: {reason}")),
    }
}

/// The innermost error.
fn cause<'a>(
    mut error: &'a (dyn std::error::Error + 'static),
) -> &'a (dyn std::error::Error + 'static) {
    while let Some(source) = error.source() {
        error = source;
    }
    error
}
