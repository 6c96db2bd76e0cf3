//! Splits a JDBC URL. No error repeats the URL, because it may hold a password.

use crate::settings::{DIALECT, MYSQL_DIALECT, POSTGRES_DIALECT, URL, USER};
use crate::{mysql, postgres};
use headwater_connector::{Finding, Settings};
use percent_encoding::percent_decode_str;
use std::collections::BTreeMap;
use std::fmt;

const FORM: &str = "write it as jdbc:postgresql://host:5432/database, jdbc:mysql://host:3306/database or jdbc:mariadb://host:3306/database";

/// A server and the login to it. Its `Debug` shows no password.
#[derive(Clone, Debug)]
pub enum Target {
    /// `jdbc:postgresql:`
    Postgres(headwater_postgres::Target),
    /// `jdbc:mysql:` or `jdbc:mariadb:`. Each of them reaches both servers.
    Mysql(headwater_mysql::Target),
}

/// The meaning of `connection.url` and the other `connection.*` settings.
#[derive(Clone)]
pub struct Url {
    /// The server.
    pub target: Target,
    /// The connector runs these first on each connection. They are MySQL's `sessionVariables` and `initSql`.
    pub statements: Vec<String>,
    options: Options,
}

/// The driver's options. For MySQL and MariaDB the names are in lower case.
pub(crate) type Options = BTreeMap<String, String>;

/// The part of a URL before its options.
pub(crate) struct Address<'a> {
    pub host: &'a str,
    pub port: Option<u16>,
    pub database: Option<String>,
    pub user: String,
}

impl Url {
    /// Reads the URL. Its options override the `connection.*` settings.
    pub fn new(settings: &Settings) -> Result<Self, Finding> {
        let mut given = Vec::new();
        for (name, value) in settings.given().iter().filter(|(_, value)| !value.is_empty()) {
            // The originals hand these to the driver.
            let name = name.strip_prefix("hibernate.").unwrap_or(name).strip_prefix("connection.");
            given.extend(name.map(|name| (name, value.clone())));
        }
        given.extend(settings.get(USER).map(|user| ("user", user.to_owned())));
        let url = parse(settings.text(URL), given).map_err(|rule| Finding::new(URL.name, rule))?;
        let dialect = match &url.target {
            Target::Postgres(_) => POSTGRES_DIALECT,
            Target::Mysql(target) => {
                target.check().map_err(|finding| Finding::new(URL.name, finding))?;
                MYSQL_DIALECT
            }
        };
        if settings.get(DIALECT).is_some_and(|name| name != dialect) {
            let fix = format!("the URL needs {dialect}: remove this setting");
            return Err(Finding::new(DIALECT.name, fix));
        }
        Ok(url)
    }

    /// An option of the driver, such as `tinyInt1isBit`. For PostgreSQL the name's case counts.
    pub fn option(&self, name: &str) -> Option<&str> {
        let found = match self.target {
            Target::Postgres(_) => self.options.get(name),
            Target::Mysql(_) => self.options.get(&name.to_ascii_lowercase()),
        };
        found.map(String::as_str)
    }
}

impl fmt::Debug for Url {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.target.fmt(f)
    }
}

fn parse<'a>(url: &'a str, mut given: Vec<(&'a str, String)>) -> Result<Url, String> {
    let (driver, rest) =
        url.strip_prefix("jdbc:").and_then(|rest| rest.split_once(':')).unwrap_or_default();
    if !["postgresql", "mysql", "mariadb"].contains(&driver) {
        return Err(format!("the connector supports only PostgreSQL, MySQL and MariaDB: {FORM}"));
    }
    let is_postgres = driver == "postgresql";
    // MariaDB's driver takes the text as it is.
    let decode = |text: &str| if driver == "mariadb" { Ok(text.to_owned()) } else { decode(text) };
    let (place, query) = rest.split_once('?').unwrap_or((rest, ""));
    for pair in query.split('&').filter(|pair| !pair.is_empty()) {
        let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
        given.push((name, decode(value)?));
    }
    let fold = |name: &str| if is_postgres { name.to_owned() } else { name.to_ascii_lowercase() };
    let options: Options = given.into_iter().map(|(name, value)| (fold(name), value)).collect();
    let (server, database) = match place.strip_prefix("//").map(|it| (it, it.split_once('/'))) {
        Some((_, Some(parts))) => parts,
        Some(_) if is_postgres => return Err(format!("it has no database: {FORM}")),
        Some((server, None)) => (server, ""),
        None if is_postgres => ("", place),
        None => return Err(format!("failover and load balancing are not supported: {FORM}")),
    };
    let (host, port) = host_and_port(server)?;
    let database = Some(decode(database)?).filter(|name| !name.is_empty());
    let user = options.get("user").ok_or("no user is given: set connection.user")?.clone();
    let address = Address { host, port, database, user };
    let (target, statements) = match driver {
        "postgresql" => (Target::Postgres(postgres::target(address, &options)?), Vec::new()),
        _ => {
            (Target::Mysql(mysql::target(driver, address, &options)?), mysql::statements(&options))
        }
    };
    Ok(Url { target, statements, options })
}

fn host_and_port(server: &str) -> Result<(&str, Option<u16>), String> {
    if server.contains('@') {
        return Err("it has a login before the host: use the settings for user and password".into());
    }
    if server.contains('(') {
        return Err(format!("it has properties in parentheses: {FORM}"));
    }
    if server.contains(',') {
        return Err("it has several hosts: give one name that leads to the primary".into());
    }
    let (host, port) = match server.rsplit_once(':').filter(|_| !server.ends_with(']')) {
        Some((host, port)) => (host, Some(port.parse().map_err(|_| format!("bad port: {FORM}"))?)),
        None => (server, None),
    };
    Ok((if host.is_empty() { "localhost" } else { host.trim_matches(['[', ']']) }, port))
}

fn decode(text: &str) -> Result<String, String> {
    let text = text.replace('+', " ");
    let decoded = percent_decode_str(&text).decode_utf8();
    decoded.map(Into::into).map_err(|_| "it has an escape that is not UTF-8".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(url: &str) -> Result<Url, String> {
        parse(url, vec![("user", "ann".to_owned())])
    }

    fn mysql(url: &str) -> headwater_mysql::Target {
        let Target::Mysql(target) = read(url).unwrap().target else { panic!("{url}") };
        target
    }

    #[test]
    fn the_drivers_forms_are_read() {
        for (url, expected) in [
            ("postgresql://db:6/shop?user=bob&ssl", "bob@db:6/shop (VerifyFull)"),
            ("postgresql://[::1]/a%20b?ssl=true&sslmode=require", "ann@::1:5432/a b (Require)"),
            ("postgresql://[::1]:7/?stringtype=unspecified", "ann@::1:7/ann (Prefer)"),
            ("postgresql:shop", "ann@localhost:5432/shop (Prefer)"),
            ("mysql://db?rewriteBatchedStatements=true&USER=bob", "bob@db:3306 (Preferred)"),
            ("mysql://db:7/x?useSSL=false&allowPublicKeyRetrieval=true", "ann@db:7 (Disabled)"),
            ("mysql://db/x?useSSL=true&enabledTLSProtocols=TLSv1.2", "ann@db:3306 (Preferred)"),
            ("mysql://db/x?requireSSL=yes", "ann@db:3306 (Required)"),
            ("mysql://db/x?verifyServerCertificate=true", "ann@db:3306 (VerifyCa)"),
            ("mysql://db/x?useSSL=false&sslMode=VERIFY_IDENTITY", "ann@db:3306 (VerifyIdentity)"),
            ("mariadb://db/x", "ann@db:3306 (Disabled)"),
            ("mariadb://db/x?sslMode=trust", "ann@db:3306 (Required)"),
            ("mariadb://db/x?useSsl", "ann@db:3306 (VerifyIdentity)"),
            ("mariadb://db/x?useSSL=1&trustServerCertificate=true", "ann@db:3306 (Required)"),
            ("mariadb://db/x?useSSL&disableSslHostnameVerification", "ann@db:3306 (VerifyCa)"),
        ] {
            let found = format!("{:?}", read(&format!("jdbc:{url}")).unwrap());
            assert!(found.ends_with(&format!("({expected})")), "{url}: {found}");
        }
    }

    #[test]
    fn only_an_option_that_names_a_mode_counts_for_a_public_address() {
        for (url, expected) in [
            ("postgresql://db/x?sslrootcert=ca.pem", false),
            ("postgresql://db/x?sslmode=prefer", true),
            ("mysql://db/x?useSSL=true", false),
            ("mysql://db/x?useSSL=false", true),
            ("mysql://db/x?requireSSL=true", true),
            ("mysql://db/x?sslMode=PREFERRED", true),
            ("mariadb://db/x", false),
            ("mariadb://db/x?sslMode=disable", true),
        ] {
            let is_given = match read(&format!("jdbc:{url}")).unwrap().target {
                Target::Postgres(target) => target.is_ssl_mode_given,
                Target::Mysql(target) => target.is_ssl_mode_given,
            };
            assert_eq!(is_given, expected, "{url}");
        }
    }

    #[test]
    fn mysqls_options_reach_the_target() {
        let target = mysql(
            "jdbc:mysql://db/a%20b?password=%26&connectTimeout=1500&sslMode=VERIFY_CA\
             &trustCertificateKeyStoreUrl=file:///ca.jks&trustCertificateKeyStorePassword=p",
        );
        assert_eq!(target.database.as_deref(), Some("a b"));
        assert_eq!(target.password.as_deref(), Some("&"));
        assert_eq!(target.connect_timeout.as_millis(), 1500);
        let store = target.truststore.unwrap();
        assert_eq!((store.path.as_str(), store.password.as_deref()), ("/ca.jks", Some("p")));

        let target = mysql("jdbc:mariadb://db/?password=a+%26&serverSslCert=ca.pem&keyStore=k.p12");
        assert_eq!((target.database, target.password.as_deref()), (None, Some("a+%26")));
        assert_eq!(target.truststore.unwrap().path, "ca.pem");
        assert_eq!(target.keystore.unwrap().path, "k.p12");

        let url = read("jdbc:mysql://db/x?sessionVariables=a=1;b=2&tinyInt1isBit=false").unwrap();
        assert_eq!(url.statements, ["SET a=1,b=2"]);
        assert_eq!(url.option("tinyInt1isBit"), Some("false"));
    }

    #[test]
    fn an_error_names_the_fix_and_not_the_password() {
        for (url, expected) in [
            ("oracle:thin:ann/hunter2@db", "only PostgreSQL, MySQL and MariaDB"),
            ("postgresql://ann:hunter2@db/shop", "login before the host"),
            ("postgresql://db:hunter2/shop", "bad port"),
            ("postgresql://a,b/shop?password=hunter2", "several hosts"),
            ("postgresql://db/shop?password=hunter2&channelBinding=require", "channelBinding"),
            ("mysql:loadbalance://a/shop?password=hunter2", "load balancing"),
            ("mysql://(host=db,password=hunter2)/shop", "parentheses"),
            ("mysql://db/shop?password2=hunter2", "password2"),
            ("mysql://db/shop?socketFactory=a.B", "socketFactory"),
            ("mysql://db/shop?tlsVersions=TLSv1.3", "tlsVersions"),
            ("mysql://db/shop?requireSSL=hunter2", "true or false"),
            ("mysql://db/shop?allowPublicKeyRetrieval=false", "sslMode"),
            ("mysql://db/shop?serverRSAPublicKeyFile=k.pem", "sslMode"),
            ("mysql://db/shop?trustCertificateKeyStoreUrl=https://u:hunter2@a/b", "local file"),
            ("mariadb://db/shop?serverSslCert=classpath:ca.pem", "local file"),
            ("mariadb://db/shop?keyStore=k&keyPassword=hunter2", "keyPassword"),
        ] {
            let error = read(&format!("jdbc:{url}")).unwrap_err();
            assert!(error.contains(expected) && !error.contains("hunter2"), "{url}: {error}");
        }
    }
}
