//! Chooses the server, the login and the encryption. It builds no client, so its tests ask no server.

use crate::settings::{
    BUCKET, DIGEST, ENCRYPTION, ENDPOINT, KEY_ID, KMS_KEY, OTHER_STS, OWN_KEY, PATH_STYLE,
    PROVIDER, REGION, ROLE, SECRET_KEY, STS, STS_ENDPOINT, STS_REGION, TOKEN, class, is_aivens,
};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use headwater_connector::{Finding, Setting, Settings};
use object_store::signer::Url;
use std::collections::BTreeMap;

/// The options of `object_store`, by its names. They hold secrets.
pub(crate) type Options = BTreeMap<String, String>;

/// The variables and files that may hold a login.
pub(crate) trait Environment {
    fn variable(&self, name: &str) -> Option<String>;
    fn file(&self, path: &str) -> Option<Vec<u8>>;
}

/// The environment of the worker.
pub(crate) struct Process;

impl Environment for Process {
    fn variable(&self, name: &str) -> Option<String> {
        std::env::var(name).ok().filter(|it| !it.is_empty())
    }

    fn file(&self, path: &str) -> Option<Vec<u8>> {
        std::fs::read(path).ok()
    }
}

const KEYS: [&str; 3] = ["aws_access_key_id", "aws_secret_access_key", "aws_session_token"];

pub(crate) fn options(settings: &Settings, around: &dyn Environment) -> Result<Options, Finding> {
    let mut options = login(settings, around)?;
    // The library panics on a key that cannot stand in a header.
    let is_plain = |key: &String| key.bytes().all(|it| it.is_ascii_graphic());
    if ![KEYS[0], KEYS[2]].into_iter().filter_map(|it| options.get(it)).all(is_plain) {
        return Err(Finding::new(KEY_ID.name, "the key or its token has a space or a line break"));
    }
    let rest = server(settings)?.into_iter().chain(encryption(settings)?);
    options.extend(rest.map(|(name, value)| (name.to_owned(), value)));
    if settings.flag(DIGEST) {
        options.insert("checksum_algorithm".to_owned(), "sha256".to_owned());
    }
    if options.contains_key(KEYS[0]) && settings.text(ENDPOINT).starts_with("http://") {
        // No request uses TLS, so the system need not have authorities.
        options.insert("disable_system_certificates".to_owned(), true.to_string());
    }
    Ok(options)
}

/// A place where the worker may have a login.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Place {
    Variables,
    WebIdentity,
    Profile,
    Container,
    Instance,
}

/// The places that a provider's class looks at, in Amazon's two libraries for Java.
fn places(settings: &Settings) -> Result<&'static [Place], Finding> {
    use Place::{Container, Instance, Profile, Variables, WebIdentity};
    Ok(match class(settings, PROVIDER) {
        "AwsAssumeRoleCredentialsProvider" if settings.get(ROLE).is_none() => {
            return Err(Finding::new(ROLE.name, "this provider needs it"));
        }
        ""
        | "DefaultAWSCredentialsProviderChain"
        | "DefaultCredentialsProvider"
        | "AwsAssumeRoleCredentialsProvider" => {
            &[Variables, WebIdentity, Profile, Container, Instance]
        }
        "EnvironmentVariableCredentialsProvider" => &[Variables],
        "WebIdentityTokenCredentialsProvider" | "WebIdentityTokenFileCredentialsProvider" => {
            &[WebIdentity]
        }
        "ProfileCredentialsProvider" => &[Profile],
        "ContainerCredentialsProvider" => &[Container],
        "EC2ContainerCredentialsProviderWrapper" => &[Container, Instance],
        "InstanceProfileCredentialsProvider" => &[Instance],
        _ => {
            let fix =
                "the worker loads no Java class; remove this setting to use the default chain";
            return Err(Finding::new(PROVIDER.name, fix));
        }
    })
}

/// The order is that of Amazon's library for Java. No options mean the role of the instance.
fn login(settings: &Settings, around: &dyn Environment) -> Result<Options, Finding> {
    let refuse = |setting: Setting, reason: &str| Err(Finding::new(setting.name, reason));
    for (name, _) in settings.given().iter().filter(|it| !it.1.trim().is_empty()) {
        if OTHER_STS.has_name(name) && !STS.iter().any(|it| it.has_name(name)) {
            return Err(Finding::new(name, "the connector has no such setting for a role"));
        }
    }
    let places = places(settings)?;
    let given = KEYS.iter().zip([KEY_ID, SECRET_KEY, TOKEN]);
    let given = given.filter_map(|(name, it)| Some(((*name).into(), settings.get(it)?.into())));
    let given: Options = given.collect();
    let has = |options: &Options, names: &[&str]| names.iter().all(|it| options.contains_key(*it));
    let pair = [KEYS[0], KEYS[1]];
    if has(&given, &pair) {
        return Ok(given);
    } else if !given.is_empty() {
        return refuse(KEY_ID, "give it together with aws.secret.access.key, or neither");
    }
    let variables = |needed: &[&str], more: &[&str]| {
        let value = |name: &&str| Some(((*name).into(), around.variable(&name.to_uppercase())?));
        Some(needed.iter().chain(more).filter_map(value).collect()).filter(|it| has(it, needed))
    };
    let web = ["aws_web_identity_token_file", "aws_role_arn"];
    let pod = ["aws_container_credentials_full_uri", "aws_container_authorization_token_file"];
    let is_off = |it: String| it.eq_ignore_ascii_case("true");
    for place in places {
        let found = match place {
            Place::Variables => variables(&pair, &KEYS),
            Place::WebIdentity => {
                variables(&web, &["aws_role_session_name", "aws_endpoint_url_sts"])
            }
            Place::Profile => profile(around)?.filter(|it| has(it, &pair)),
            Place::Container => variables(&["aws_container_credentials_relative_uri"], &[])
                .or_else(|| variables(&pod, &[])),
            Place::Instance => (!around.variable("AWS_EC2_METADATA_DISABLED").is_some_and(is_off))
                .then(Options::new),
        };
        if let Some(options) = found {
            return Ok(options);
        } else if *place == Place::Profile && around.variable("AWS_PROFILE").is_some() {
            return refuse(KEY_ID, "the worker's AWS_PROFILE has no keys; give the keys here");
        }
    }
    refuse(KEY_ID, "the worker's environment has no login for AWS; give the keys here")
}

/// The keys in the worker's file of credentials.
fn profile(around: &dyn Environment) -> Result<Option<Options>, Finding> {
    let at_home = || Some(format!("{}/.aws/credentials", around.variable("HOME")?));
    let Some(path) = around.variable("AWS_SHARED_CREDENTIALS_FILE").or_else(at_home) else {
        return Ok(None);
    };
    let Some(bytes) = around.file(&path) else { return Ok(None) };
    let text = headwater_types::text::decode(&bytes)
        .map_err(|error| Finding::new(KEY_ID.name, format!("the worker's file {path}: {error}")))?;
    let head = format!("[{}]", around.variable("AWS_PROFILE").as_deref().unwrap_or("default"));
    let lines = text.lines().map(str::trim).skip_while(|it| *it != head).skip(1);
    let pairs = lines.take_while(|it| !it.starts_with('[')).filter_map(|it| it.split_once('='));
    let pairs = pairs.map(|(name, value)| (name.trim().to_lowercase(), value.trim().to_owned()));
    Ok(Some(pairs.filter(|(name, _)| KEYS.contains(&name.as_str())).collect()))
}

/// The URL of a service and the region that its signatures name.
pub(crate) struct Address {
    pub url: String,
    pub region: String,
}

fn plain(setting: Setting, text: &str) -> Result<&str, Finding> {
    let is_plain = text.bytes().all(|it| it.is_ascii_alphanumeric() || b"-._".contains(&it));
    match is_plain && !text.starts_with('.') {
        true => Ok(text),
        false => Err(Finding::new(setting.name, "use only letters, digits, '-', '.' and '_'")),
    }
}

fn region(settings: &Settings) -> Result<&str, Finding> {
    let usual = if is_aivens(settings) { "us-east-1" } else { "us-west-2" };
    plain(REGION, settings.get(REGION).unwrap_or(usual))
}

/// The URL in `setting`, or else that of Amazon's service.
fn url(
    settings: &Settings,
    setting: Setting,
    (service, region): (&str, &str),
) -> Result<Url, Finding> {
    let domain = if region.starts_with("cn-") { "amazonaws.com.cn" } else { "amazonaws.com" };
    let text = match settings.get(setting) {
        Some(url) if url.contains("://") => url.to_owned(),
        Some(host) => format!("https://{host}"),
        None => format!("https://{service}.{region}.{domain}"),
    };
    let is_bare = |url: &Url| {
        ["http", "https"].contains(&url.scheme())
            && !url.authority().contains('@')
            && url.query().or(url.fragment()).is_none()
    };
    let url = Url::parse(&text).ok().filter(is_bare);
    url.ok_or_else(|| Finding::new(setting.name, "write it as https://HOST:PORT, without a login"))
}

pub(crate) fn token_service(settings: &Settings) -> Result<Address, Finding> {
    let region =
        settings.get(STS_REGION).map_or_else(|| region(settings), |it| plain(STS_REGION, it))?;
    let url = url(settings, STS_ENDPOINT, ("sts", region))?;
    // The global service takes only signatures of this region.
    let region = if url.domain() == Some("sts.amazonaws.com") { "us-east-1" } else { region };
    Ok(Address { url: url.as_str().trim_end_matches('/').to_owned(), region: region.to_owned() })
}

/// The URL is that of the bucket's root.
pub(crate) fn bucket(options: &Options) -> Address {
    let get = |name| options.get(name).map_or("", String::as_str);
    let url = match get("virtual_hosted_style_request") {
        "true" => get("endpoint").to_owned(),
        _ => format!("{}/{}", get("endpoint"), get("bucket")),
    };
    Address { url, region: get("region").to_owned() }
}

fn server(settings: &Settings) -> Result<Vec<(&'static str, String)>, Finding> {
    let (bucket, region) = (plain(BUCKET, settings.text(BUCKET))?, region(settings)?);
    let mut url = url(settings, ENDPOINT, ("s3", region))?;
    let is_in_host = !settings.flag(PATH_STYLE) && url.domain().is_some();
    if is_in_host {
        let host = format!("{bucket}.{}", url.domain().unwrap_or_default());
        url.set_host(Some(&host)).map_err(|it| Finding::new(BUCKET.name, it))?;
    }
    Ok(vec![
        ("bucket", bucket.to_owned()),
        ("region", region.to_owned()),
        ("endpoint", url.as_str().trim_end_matches('/').to_owned()),
        ("virtual_hosted_style_request", is_in_host.to_string()),
        ("allow_http", (url.scheme() == "http").to_string()),
    ])
}

fn encryption(settings: &Settings) -> Result<Vec<(&'static str, String)>, Finding> {
    let kind = |name: &str| ("server_side_encryption", name.to_owned());
    match (settings.get(ENCRYPTION), settings.get(KMS_KEY), settings.get(OWN_KEY)) {
        (name, None, None) => Ok(name.map(kind).into_iter().collect()),
        (Some(name @ ("aws:kms" | "aws:kms:dsse")), Some(key), None) => {
            Ok(vec![kind(name), ("sse_kms_key_id", key.to_owned())])
        }
        (Some("AES256"), None, Some(key)) => match BASE64_STANDARD.decode(key) {
            Ok(bytes) if bytes.len() == 32 => {
                Ok(vec![kind("sse-c"), ("sse_customer_key_base64", key.to_owned())])
            }
            _ => Err(Finding::new(OWN_KEY.name, "give 32 bytes in Base64")),
        },
        _ => Err(Finding::new(
            ENCRYPTION.name,
            "give aws:kms with s3.sse.kms.key.id, or AES256 with s3.sse.customer.key",
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::example;

    struct Given(&'static str);

    impl Environment for Given {
        fn variable(&self, name: &str) -> Option<String> {
            let mut pairs = self.0.split_whitespace();
            pairs.find_map(|it| it.strip_prefix(name)?.strip_prefix('=')).map(str::to_owned)
        }

        fn file(&self, path: &str) -> Option<Vec<u8>> {
            let text = "\u{feff}[default]\naws_access_key_id = f\naws_secret_access_key=g\nregion=x\n[sso]\na=b";
            (path == "/h/.aws/credentials").then(|| text.into())
        }
    }

    #[test]
    fn the_first_source_with_a_whole_login_wins() {
        let own = "aws.access.key.id=a aws.secret.access.key=b";
        for (pairs, variables, expected) in [
            (own, "AWS_ACCESS_KEY_ID=c AWS_SECRET_ACCESS_KEY=d AWS_SESSION_TOKEN=e", Ok("a b")),
            ("", "AWS_ACCESS_KEY_ID=c AWS_SECRET_ACCESS_KEY=d AWS_SESSION_TOKEN=e", Ok("c d e")),
            ("", "HOME=/h AWS_WEB_IDENTITY_TOKEN_FILE=t AWS_ROLE_ARN=r", Ok("r t")),
            ("", "HOME=/h AWS_ACCESS_KEY_ID=c", Ok("f g")),
            ("", "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI=/u", Ok("/u")),
            ("", "AWS_SKIP_SIGNATURE=true", Ok("")),
            ("", "HOME=/h AWS_PROFILE=sso", Err("has no keys")),
            ("", "AWS_EC2_METADATA_DISABLED=TRUE", Err("has no login")),
            ("aws.access.key.id=a", "HOME=/h", Err("together")),
            (
                "aws.credentials.provider=ProfileCredentialsProvider",
                "HOME=/h AWS_WEB_IDENTITY_TOKEN_FILE=t AWS_ROLE_ARN=r",
                Ok("f g"),
            ),
            (
                "aws.credentials.provider=WebIdentityTokenCredentialsProvider",
                "HOME=/h",
                Err("has no login"),
            ),
            ("aws.credentials.provider=InstanceProfileCredentialsProvider", "HOME=/h", Ok("")),
            ("aws.credentials.provider=AwsAssumeRoleCredentialsProvider", "", Err("needs it")),
            ("aws.sts.rolearn=r", "HOME=/h", Err("no such setting")),
            ("aws.credentials.provider=my.Vault", "HOME=/h", Err("default chain")),
        ] {
            match (login(&example(pairs), &Given(variables)), expected) {
                (Ok(it), Ok(text)) => assert_eq!(Vec::from_iter(it.into_values()).join(" "), text),
                (Err(it), Err(text)) => assert!(it.message.contains(text), "{it}"),
                _ => panic!("{pairs} {variables}"),
            }
        }
    }

    #[test]
    fn the_server_and_the_encryption_are_honoured_or_refused() {
        let get = |pairs: &str, name: &str| {
            options(&example(pairs), &Given("")).map(|it| it[name].clone()).map_err(|it| it.name)
        };
        assert_eq!(get("", "endpoint").unwrap(), "https://s3.us-west-2.amazonaws.com");
        assert_eq!(get("store.url=minio:9000", "allow_http").unwrap(), "false");
        let in_host = "store.url=http://s3.test/ s3.path.style.access.enabled=false";
        assert_eq!(get(in_host, "endpoint").unwrap(), "http://lake.s3.test");
        let kms = "s3.ssea.name=aws:kms s3.sse.kms.key.id=k";
        assert_eq!(get(kms, "sse_kms_key_id").unwrap(), "k");
        let sts = token_service(&example("s3.region=eu-north-1")).unwrap();
        assert_eq!(sts.url, "https://sts.eu-north-1.amazonaws.com");
        let sts = token_service(&example("aws.sts.config.endpoint=sts.amazonaws.com")).unwrap();
        assert_eq!(sts.region, "us-east-1");
        for (pairs, name) in [
            ("store.url=ftp://a", ENDPOINT.name),
            ("store.url=http://me:secret@a", ENDPOINT.name),
            ("s3.bucket.name=a/b", BUCKET.name),
            ("s3.region=a.test/", REGION.name),
            ("s3.sse.kms.key.id=k", ENCRYPTION.name),
            ("s3.ssea.name=AES256 s3.sse.customer.key=abcd", OWN_KEY.name),
            ("aws.access.key.id=ä aws.secret.access.key=b", KEY_ID.name),
        ] {
            assert_eq!(get(pairs, "").unwrap_err(), name);
        }
    }
}
