//! Converts the broker's settings into `object_store` options, without building a client. Error messages never include
//! a value, because it may be a secret.

use headwater_tier::{Error, ErrorKind, StoreSettings};
use object_store::aws::AmazonS3ConfigKey;
use object_store::azure::AzureConfigKey;
use object_store::gcp::GoogleConfigKey;
use object_store::path::Path;
use object_store::signer::Url;
use std::collections::BTreeMap;
use std::str::FromStr;

/// Option values, keyed by their canonical names in the `object_store` crate. They may contain secrets.
pub(crate) type Options = BTreeMap<String, String>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Cloud {
    Amazon,
    Google,
    Azure,
}

pub(crate) struct Target {
    pub cloud: Cloud,
    pub prefix: String,
    pub options: Options,
}

const KEY_ID: &str = "aws_access_key_id";
const SECRET_KEY: &str = "aws_secret_access_key";
const ACCOUNT: &str = "azure_storage_account_name";
const ACCOUNT_KEY: &str = "azure_storage_account_key";

const AMAZON_CREDENTIALS: &[&str] = &[
    KEY_ID,
    SECRET_KEY,
    "aws_session_token",
    "aws_web_identity_token_file",
    "aws_container_credentials_relative_uri",
    "aws_container_credentials_full_uri",
];

/// The endpoint options, in the `object_store` crate's order of precedence.
const ENDPOINTS: [&str; 4] =
    ["aws_endpoint_url_s3", "aws_endpoint", "google_base_url", "azure_storage_endpoint"];

const OTHER_URLS: [&str; 5] = [
    "aws_metadata_endpoint",
    "aws_endpoint_url_sts",
    "aws_container_credentials_full_uri",
    "azure_storage_authority_host",
    "azure_msi_endpoint",
];

/// Pairs of an option and its prerequisite. `object_store` silently ignores the option if the prerequisite is not set.
const OPTION_DEPENDENCIES: [(&str, &str); 3] = [
    ("aws_sse_kms_key_id", "aws_server_side_encryption"),
    ("aws_sse_customer_key_base64", "aws_server_side_encryption"),
    ("aws_role_arn", "aws_web_identity_token_file"),
];

impl Cloud {
    fn canonical_name(self, name: &str) -> Option<String> {
        fn of<K: FromStr + AsRef<str>>(name: &str) -> Option<String> {
            name.parse::<K>().ok().map(|key| key.as_ref().to_owned())
        }
        match self {
            Self::Amazon => of::<AmazonS3ConfigKey>(name),
            Self::Google => of::<GoogleConfigKey>(name),
            Self::Azure => of::<AzureConfigKey>(name),
        }
    }

    /// The environment variables to read, in lower case and in groups of related options. A group is ignored if the
    /// settings give any of its options, so a key from the settings is never combined with a token from the
    /// environment.
    fn env_vars(self) -> &'static [&'static [&'static str]] {
        match self {
            Self::Amazon => &[
                AMAZON_CREDENTIALS,
                &["aws_region", "aws_default_region"],
                &["aws_endpoint_url_s3", "aws_endpoint_url"],
                &["aws_role_arn"],
                &["aws_role_session_name"],
                &["aws_endpoint_url_sts"],
                &["aws_container_authorization_token_file"],
            ],
            Self::Google => &[&[
                "google_service_account",
                "google_service_account_key",
                "google_application_credentials",
                "google_bearer_token",
            ]],
            Self::Azure => &[
                &[
                    ACCOUNT_KEY,
                    "azure_storage_access_key",
                    "azure_storage_sas_token",
                    "azure_storage_token",
                    "azure_client_secret",
                    "azure_federated_token_file",
                    "azure_use_azure_cli",
                ],
                &[ACCOUNT],
                &["azure_client_id"],
                &["azure_tenant_id"],
                &["azure_authority_host"],
                &["identity_endpoint"],
            ],
        }
    }
}

pub(crate) fn refuse(setting: &str, reason: &str) -> Error {
    Error::new(ErrorKind::Misconfigured, format!("remote.log.storage.{setting}: {reason}"))
}

/// Resolves the settings and the environment into a cloud, a key prefix and client options. `variable` looks up an
/// environment variable.
pub(crate) fn target(
    settings: &StoreSettings,
    variable: &dyn Fn(&str) -> Option<String>,
) -> Result<Target, Error> {
    let (cloud, bucket, prefix) = parse_url(&settings.url)?;
    let given = configured_options(cloud, bucket, settings)?;
    let mut options = given.clone();
    for group in cloud.env_vars() {
        let names = || group.iter().filter_map(|name| Some((*name, cloud.canonical_name(name)?)));
        if names().any(|(_, main)| given.contains_key(&main)) {
            continue;
        }
        for (name, main) in names() {
            if let Some(value) = variable(&name.to_uppercase()).filter(|value| !value.is_empty()) {
                options.entry(main).or_insert(value);
            }
        }
    }
    for (name, needed) in OPTION_DEPENDENCIES {
        if given.contains_key(name) && !options.contains_key(needed) {
            return Err(refuse("options", &format!("{name} needs {needed}")));
        }
    }
    let has = |name: &str| options.contains_key(name);
    if has(KEY_ID) != has(SECRET_KEY) {
        return Err(refuse("access.key.id", "give it together with its secret, or neither"));
    }
    let is_off = |value: String| value.eq_ignore_ascii_case("true");
    if cloud == Cloud::Amazon
        && !AMAZON_CREDENTIALS.iter().copied().chain(["aws_skip_signature"]).any(has)
        && variable("AWS_EC2_METADATA_DISABLED").is_some_and(is_off)
    {
        return Err(refuse("access.key.id", "the environment has no login, so give the keys"));
    }
    check_values(&mut options)?;
    if cloud == Cloud::Amazon && repeats_bucket(&options, bucket) {
        let reason = "leave out the bucket, because remote.log.storage.url names it";
        return Err(refuse("endpoint", reason));
    }
    add_defaults(cloud, &mut options);
    Ok(Target { cloud, prefix: prefix.to_owned(), options })
}

fn is_plain(text: &str) -> bool {
    text.starts_with(|first: char| first.is_ascii_alphanumeric())
        && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-._".contains(&byte))
}

fn parse_url(url: &str) -> Result<(Cloud, &str, &str), Error> {
    let wrong = || {
        let form = "write it as s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://CONTAINER/PREFIX or \
                    file:///PATH, without a login or a query";
        refuse("url", form)
    };
    let (cloud, rest) = match url.split_once("://") {
        Some(("s3", rest)) => (Cloud::Amazon, rest),
        Some(("gs", rest)) => (Cloud::Google, rest),
        Some(("az", rest)) => (Cloud::Azure, rest),
        _ => return Err(wrong()),
    };
    let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
    let prefix = prefix.trim_matches('/');
    if !is_plain(bucket) || prefix.contains(['?', '#', '@']) || Path::parse(prefix).is_err() {
        return Err(wrong());
    }
    Ok((cloud, bucket, prefix))
}

/// Builds the object store client's options from the broker's settings.
fn configured_options(
    cloud: Cloud,
    bucket: &str,
    settings: &StoreSettings,
) -> Result<Options, Error> {
    let mut options = Options::new();
    let pairs = settings.options.as_deref().unwrap_or_default().split(',');
    for (at, pair) in pairs.filter(|pair| !pair.trim().is_empty()).enumerate() {
        let known = pair.split_once('=').and_then(|(name, value)| {
            Some((cloud.canonical_name(&name.trim().to_lowercase())?, value.trim().to_owned()))
        });
        // Do not quote the name in the error. If a secret contains a comma, the apparent name is the rest of that
        // secret.
        let Some((name, value)) = known else {
            let reason = format!("entry {} is not name=value with a name for this store", at + 1);
            return Err(refuse("options", &reason));
        };
        options.insert(name, value);
    }
    let (bucket_name, endpoint, key_id, secret) = match cloud {
        Cloud::Amazon => ("aws_bucket", "aws_endpoint", Some(KEY_ID), Some(SECRET_KEY)),
        Cloud::Google => ("google_bucket", "google_base_url", None, None),
        Cloud::Azure => {
            ("azure_container_name", "azure_storage_endpoint", Some(ACCOUNT), Some(ACCOUNT_KEY))
        }
    };
    for (setting, value, name) in [
        ("endpoint", &settings.endpoint, Some(endpoint)),
        ("region", &settings.region, (cloud == Cloud::Amazon).then_some("aws_region")),
        ("access.key.id", &settings.access_key_id, key_id),
        ("secret.access.key", &settings.secret_access_key, secret),
    ] {
        let Some(value) = value.as_ref().filter(|value| !value.is_empty()) else { continue };
        let name = name.ok_or_else(|| refuse(setting, "this kind of store does not use it"))?;
        options.insert(name.to_owned(), value.clone());
    }
    options.insert(bucket_name.to_owned(), bucket.to_owned());
    Ok(options)
}

/// Rejects values that are invalid in an HTTP header or a URL, because the `object_store` crate panics on them.
fn check_values(options: &mut Options) -> Result<(), Error> {
    for (name, value) in options.iter_mut() {
        let name = name.as_str();
        let wrong = |reason: &str| {
            let message = format!("the store's {name} in remote.log.storage.* {reason}");
            Error::new(ErrorKind::Misconfigured, message)
        };
        let is_document = ["google_service_account_key", "proxy_ca_certificate"].contains(&name);
        let is_in_host = ["aws_region", "aws_default_region", ACCOUNT].contains(&name);
        if (!is_document && value.contains(char::is_control)) || (is_in_host && !is_plain(value)) {
            return Err(wrong("has a line break or another character that it cannot have"));
        }
        if ENDPOINTS.contains(&name) || OTHER_URLS.contains(&name) {
            let is_bare = |url: &Url| {
                ["http", "https"].contains(&url.scheme())
                    && !url.authority().contains('@')
                    && url.query().or(url.fragment()).is_none()
            };
            let url = Url::parse(value).ok().filter(is_bare);
            let url = url.ok_or_else(|| wrong("must be https://HOST:PORT, without a login"))?;
            *value = url.as_str().trim_end_matches('/').to_owned();
        }
    }
    Ok(())
}

/// Whether the endpoint's path begins with the bucket name, which would then appear twice. `object_store` appends the
/// bucket to the endpoint, unless requests are virtual-hosted.
fn repeats_bucket(options: &Options, bucket: &str) -> bool {
    let is_on = |value: &String| {
        ["1", "true", "on", "yes", "y"].iter().any(|word| value.eq_ignore_ascii_case(word))
    };
    let endpoint = ENDPOINTS.into_iter().find_map(|name| options.get(name));
    // After splitting `scheme://host/path` at `/`, index 3 is the first path segment.
    endpoint.is_some_and(|url| url.split('/').nth(3) == Some(bucket))
        && !options.get("aws_virtual_hosted_style_request").is_some_and(is_on)
}

fn add_defaults(cloud: Cloud, options: &mut Options) {
    let endpoint = ENDPOINTS.into_iter().find_map(|name| options.get(name));
    let is_http = endpoint.is_some_and(|url| url.starts_with("http://"));
    let has_key = options.contains_key(KEY_ID) || options.contains_key(ACCOUNT_KEY);
    for (name, applies) in [
        ("allow_http", is_http),
        // No request uses TLS, so the system needs no CA certificates.
        ("disable_system_certificates", is_http && has_key),
        // Disable bulk deletes: objects are deleted one at a time anyway, and not every S3-compatible store supports
        // DeleteObjects.
        ("aws_disable_bulk_delete", cloud == Cloud::Amazon),
    ] {
        if applies {
            options.entry(name.to_owned()).or_insert_with(|| "true".to_owned());
        }
    }
}
