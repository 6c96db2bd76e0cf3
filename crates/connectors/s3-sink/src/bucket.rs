//! The client of the bucket, and the meaning of its errors.

use crate::access::{self, Environment};
use crate::settings::{ACL, AUTHORITY, BUCKET, PART_BYTES, PAUSE, RETRIES};
use futures_util::{StreamExt, TryStreamExt, stream};
use headwater_connector::{Error, Finding, Settings};
use object_store::aws::{AmazonS3, AmazonS3Builder};
use object_store::{
    BackoffConfig, Certificate, ClientOptions, HeaderMap, HeaderValue, RetryConfig,
};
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
            let builder = AmazonS3Builder::new().with_client_options(http);
            options
                .iter()
                .try_fold(builder.with_retry(retries.clone()), |builder, (name, value)| {
                    Ok(builder.with_config(name.parse()?, value))
                })
        };
        let client = builder(http.clone()).and_then(AmazonS3Builder::build).map_err(wrong)?;
        let Some(acl) = settings.get(ACL).and_then(|it| HeaderValue::from_str(it).ok()) else {
            return Ok(Self { creator: client.clone(), client });
        };
        let mut headers = HeaderMap::new();
        headers.insert("x-amz-acl", acl);
        let creator = builder(http.with_default_headers(headers))
            .and_then(|it| it.with_credentials(client.credentials().clone()).build());
        Ok(Self { creator: creator.map_err(wrong)?, client })
    }
}

/// Runs several requests at a time. The first error drops the others, which is no worse than a crash.
pub(crate) async fn all<T>(
    work: Vec<impl Future<Output = Result<T, Error>>>,
) -> Result<Vec<T>, Error> {
    stream::iter(work).buffer_unordered(AT_ONCE).try_collect().await
}

/// Explains the failure of a request that needs the right `action` on `key`.
///
/// The text has only the code and the message of an answer, because the rest may repeat tokens and keys.
pub(crate) fn explain(error: &object_store::Error, action: &str, key: &str) -> Error {
    let text = error.to_string();
    let element = |name: &str| {
        let rest = text.split_once(&format!("<{name}>"))?.1;
        Some(rest.split_once('<')?.0)
    };
    let status = text.split_once("status code: ").and_then(|(_, rest)| rest.get(..3));
    let code = element("Code").unwrap_or_default();
    let reason = match status.or(element("Code").and(Some("200"))) {
        Some(status) => format!("{status} {code} {}", element("Message").unwrap_or_default()),
        None => cause(error),
    };
    let reason = reason.trim_end_matches([' ', '.']);
    let cure = match (status.unwrap_or_default(), code) {
        (
            _,
            "RequestTimeout" | "ExpiredToken" | "RequestTimeTooSkewed" | "KMS.ThrottlingException",
        )
        | (_, "NoSuchUpload" | "IncompleteBody")
        | ("408" | "409" | "412" | "429", _) => None,
        (_, "InvalidAccessKeyId" | "SignatureDoesNotMatch") => {
            Some("check aws.access.key.id and aws.secret.access.key".to_owned())
        }
        (_, "NoSuchBucket") => Some("create the bucket, or change s3.bucket.name".to_owned()),
        ("401" | "403", _) => Some(format!("allow {action} to the connector's login")),
        (status, _) if status.starts_with(['3', '4']) || status == "501" => {
            Some("check s3.region, store.url and the settings of encryption".to_owned())
        }
        _ if reason.contains("redirect") => Some("check s3.region".to_owned()),
        _ if reason.contains("peer certificate") => Some(format!("check {}", AUTHORITY.name)),
        _ => None,
    };
    match cure {
        Some(cure) => Error::fatal(format!("{action} of {key} has failed ({reason}): {cure}")),
        None => Error::transient(format!("{action} of {key} has failed: {reason}")),
    }
}

/// The innermost error.
fn cause(mut error: &dyn std::error::Error) -> String {
    while let Some(source) = error.source() {
        error = source;
    }
    error.to_string()
}
