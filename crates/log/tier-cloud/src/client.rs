//! Builds the client for a cloud object store.

use crate::explain::root_cause;
use crate::options::{Cloud, Options, refuse, target};
use crate::store::CloudStore;
use async_trait::async_trait;
use headwater_tier::{Error, Store, StoreSettings};
use object_store::aws::AmazonS3Builder;
use object_store::azure::MicrosoftAzureBuilder;
use object_store::client::{
    HttpClient, HttpConnector, HttpError, HttpErrorKind, HttpRequest, HttpResponse, HttpService,
    ReqwestConnector,
};
use object_store::gcp::GoogleCloudStorageBuilder;
use object_store::{ClientOptions, ObjectStore, RetryConfig};
use std::sync::Arc;
use std::time::Duration;

/// The object store client's retry limit. It is low because the broker also retries, with its own backoff, and reports
/// the problem between attempts.
const RETRIES_MAX: usize = 2;

/// No retry starts once this much time has passed since the first attempt. Each attempt times out after 30 s, unless
/// the `timeout` option overrides that.
const RETRY_TIME_MAX: Duration = Duration::from_secs(45);

/// Creates the store for an `s3://`, `gs://` or `az://` URL, without sending a request or starting a thread.
pub fn open(settings: &StoreSettings) -> Result<Arc<dyn Store>, Error> {
    let target = target(settings, &|name| std::env::var(name).ok())?;
    let client = build(target.cloud, &target.options)
        .map_err(|error| refusal(root_cause(&error).to_string(), &target.options))?;
    Ok(Arc::new(CloudStore::new(client, target.prefix, target.cloud)))
}

/// Rewrites the library's error text, which quotes an option's value, so that it names the option and hides the value.
fn refusal(reason: String, options: &Options) -> Error {
    let quoted = options.iter().filter(|(_, value)| reason.contains(&format!("\"{value}\"")));
    let names: Vec<&str> = quoted.map(|(name, _)| name.as_str()).collect();
    let subject = if names.is_empty() {
        "these settings".to_owned()
    } else {
        format!("the option {}", names.join(" or "))
    };
    let fix = if reason.ends_with("as Duration") { "; give a unit, as in 30s" } else { "" };
    let mut values: Vec<&String> = options.values().filter(|value| !value.is_empty()).collect();
    values.sort_by_key(|value| std::cmp::Reverse(value.len()));
    let reason = values.into_iter().fold(reason, |text, value| text.replace(value.as_str(), "***"));
    refuse("*", &format!("the store's client refuses {subject}: {reason}{fix}"))
}

fn build(cloud: Cloud, options: &Options) -> object_store::Result<Box<dyn ObjectStore>> {
    let retries = RetryConfig {
        max_retries: RETRIES_MAX,
        retry_timeout: RETRY_TIME_MAX,
        ..RetryConfig::default()
    };
    // This is a macro because the S3, GCS and Azure builders share no trait.
    macro_rules! build {
        ($builder:expr) => {{
            let mut builder = $builder.with_retry(retries).with_http_connector(Reconnecting);
            for (name, value) in options {
                builder = builder.with_config(name.parse()?, value);
            }
            Ok(Box::new(builder.build()?))
        }};
    }
    match cloud {
        Cloud::Amazon => build!(AmazonS3Builder::new()),
        Cloud::Google => build!(GoogleCloudStorageBuilder::new()),
        Cloud::Azure => build!(MicrosoftAzureBuilder::new()),
    }
}

/// An HTTP connector that makes `object_store` retry each request whose connection broke. It is needed because MinIO
/// closes the connection after each HTTP 412 response.
///
/// If a conditional write had already succeeded, its retry gets a conflict. Callers treat a conflict as an unknown
/// outcome.
#[derive(Debug)]
struct Reconnecting;

#[derive(Debug)]
struct RetryingService(HttpClient);

impl HttpConnector for Reconnecting {
    fn connect(&self, options: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(RetryingService(ReqwestConnector::default().connect(options)?)))
    }
}

#[async_trait]
impl HttpService for RetryingService {
    async fn call(&self, request: HttpRequest) -> Result<HttpResponse, HttpError> {
        self.0.execute(request).await.map_err(|error| match error.kind() {
            HttpErrorKind::Interrupted | HttpErrorKind::Unknown => {
                HttpError::new(HttpErrorKind::Request, error)
            }
            _ => error,
        })
    }
}
