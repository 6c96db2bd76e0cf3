//! The options of MySQL's and of MariaDB's JDBC driver. Options that are not named here tune the Java driver.

use crate::url::{Address, Options};
use headwater_mysql::{SslMode, Store, Target};
use std::time::Duration;

/// These choose the route, the login or the ciphers in a way that only the Java drivers have.
const REJECTED: [&str; 20] = [
    "authenticationPlugins",
    "credentialType",
    "defaultAuthenticationPlugin",
    "disabledAuthenticationPlugins",
    "enabledSslCipherSuites",
    "localSocket",
    "localSocketAddress",
    "namedPipePath",
    "password1",
    "password2",
    "password3",
    "pipe",
    "propertiesTransform",
    "queryInterceptors",
    "restrictedAuth",
    "servicePrincipalName",
    "socketFactory",
    "socksProxyHost",
    "tlsCiphersuites",
    "tlsSocketType",
];
const TLS_VERSIONS: [&str; 3] = ["tlsVersions", "enabledTLSProtocols", "enabledSslProtocolSuites"];
/// The options for a store's file, and those for its password.
const TRUSTSTORE: (&[&str], &[&str]) = (
    &["trustCertificateKeyStoreUrl", "trustStore", "serverSslCert"],
    &["trustCertificateKeyStorePassword", "trustStorePassword"],
);
const KEYSTORE: (&[&str], &[&str]) = (
    &["clientCertificateKeyStoreUrl", "keyStore"],
    &["clientCertificateKeyStorePassword", "keyStorePassword"],
);

pub(crate) fn target(
    driver: &str,
    address: Address<'_>,
    given: &Options,
) -> Result<Target, String> {
    let mut target = Target::new(address.host, address.port.unwrap_or(3306), address.user);
    target.database = address.database;
    target.password = given.get("password").cloned();
    target.ssl_mode = match first(given, &["sslMode"]) {
        Some((_, mode)) => mode.parse().map_err(|error| format!("{error}"))?,
        None => legacy_mode(driver, given)?,
    };
    // `useSSL=true` asks for TLS, so it waives no check.
    target.is_ssl_mode_given = first(given, &["sslMode"]).is_some()
        || target.ssl_mode >= SslMode::Required
        || flag(given, "useSSL")? == Some(false);
    (target.truststore, target.keystore) = (store(given, TRUSTSTORE)?, store(given, KEYSTORE)?);
    if driver == "mariadb" {
        (target.names.truststore, target.names.keystore) = ("serverSslCert", "keyStore");
    }
    if let Some((name, millis)) = first(given, &["connectTimeout"]) {
        match millis.parse::<u32>() {
            Ok(0) => {}
            Ok(millis) => target.connect_timeout = Duration::from_millis(millis.into()),
            Err(_) => return Err(format!("{name} takes a number of milliseconds")),
        }
    }
    check_security(given, &target)?;
    Ok(target)
}

pub(crate) fn statements(given: &Options) -> Vec<String> {
    let set = |(_, pairs): (_, &str)| format!("SET {}", pairs.replace(';', ","));
    let own = first(given, &["initSql"]).map(|(_, sql)| sql.to_owned());
    first(given, &["sessionVariables"]).map(set).into_iter().chain(own).collect()
}

/// The mode that the options from before `sslMode` ask for.
fn legacy_mode(driver: &str, given: &Options) -> Result<SslMode, String> {
    let is_set = |name| flag(given, name).map(|it| it == Some(true));
    Ok(match (driver, flag(given, "useSSL")?) {
        ("mariadb", Some(true)) if is_set("trustServerCertificate")? => SslMode::Required,
        ("mariadb", Some(true)) if is_set("disableSslHostnameVerification")? => SslMode::VerifyCa,
        ("mariadb", Some(true)) => SslMode::VerifyIdentity,
        (_, Some(false)) => SslMode::Disabled,
        _ if is_set("verifyServerCertificate")? => SslMode::VerifyCa,
        _ if is_set("requireSSL")? => SslMode::Required,
        ("mariadb", None) => SslMode::Disabled,
        _ => SslMode::Preferred,
    })
}

fn check_security(given: &Options, target: &Target) -> Result<(), String> {
    let is_off =
        |name: &'static str| flag(given, name).map(|it| (it == Some(false)).then_some(name));
    let named = |names| first(given, names).map(|(name, _)| name);
    let key_password = first(given, &["keyPassword"]).map(|(_, password)| password);
    let store_password = target.keystore.as_ref().and_then(|store| store.password.as_deref());
    let checks_server = target.ssl_mode >= SslMode::VerifyCa;
    let (name, fix) = if let Some(name) = named(&REJECTED) {
        (name, "remove it")
    } else if flag(given, "dnsSrv")? == Some(true) {
        ("dnsSrv", "give the server's own name and port")
    } else if let Some((name, _)) =
        first(given, &TLS_VERSIONS).filter(|(_, versions)| !versions.contains("TLSv1.2"))
    {
        (name, "the connector uses TLSv1.2 or TLSv1.3, so allow both")
    } else if key_password.is_some() && key_password != store_password {
        ("keyPassword", "give the key the password of its store")
    } else if let Some(name) = is_off("allowPublicKeyRetrieval")?
        .filter(|_| target.ssl_mode < SslMode::Required)
        .or(named(&["serverRSAPublicKeyFile"]).filter(|_| !checks_server))
    {
        (name, "protect the password with an sslMode that verifies the server")
    } else if let Some(name) = is_off("fallbackToSystemTrustStore")?
        .filter(|_| checks_server && target.truststore.is_none())
    {
        (name, "name a trust store")
    } else {
        return Ok(());
    };
    Err(format!("{name} cannot be honoured: {fix}"))
}

fn store(
    given: &Options,
    (files, passwords): (&[&'static str], &[&'static str]),
) -> Result<Option<Store>, String> {
    let Some((name, url)) = first(given, files) else { return Ok(None) };
    let path = url.strip_prefix("file://").or(url.strip_prefix("file:")).unwrap_or(url);
    if path.contains("://") || path.starts_with("classpath:") || path.contains("-----BEGIN") {
        return Err(format!("{name} takes the name of a local file"));
    }
    let password = first(given, passwords).map(|(_, password)| password.to_owned());
    Ok(Some(Store { path: path.to_owned(), password }))
}

/// The name and the value of the first of these options that has a value.
fn first<'a>(given: &'a Options, names: &[&'static str]) -> Option<(&'static str, &'a str)> {
    let value = |name: &str| given.get(&name.to_ascii_lowercase()).filter(|it| !it.is_empty());
    names.iter().find_map(|name| Some((*name, value(name)?.as_str())))
}

fn flag(given: &Options, name: &str) -> Result<Option<bool>, String> {
    match given.get(&name.to_ascii_lowercase()).map(|it| it.to_ascii_lowercase()).as_deref() {
        None => Ok(None),
        Some("" | "true" | "yes" | "1") => Ok(Some(true)),
        Some("false" | "no" | "0") => Ok(Some(false)),
        Some(_) => Err(format!("{name} takes true or false")),
    }
}
