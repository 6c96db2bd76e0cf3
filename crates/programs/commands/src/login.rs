//! The address of the registry, a worker or a SQL server, and the login for it.
//!
//! A service that has no login of its own gets the command's Kafka password or token. These go only to an address that
//! the user has named, and never over plain HTTP to another machine.

use crate::client_settings::{ClientSettings, Pairs};
use crate::connect::block_on;
use crate::exit::Failure;
use crate::options::Global;
use crate::outages::tell;
use headwater_client::Security;
use headwater_client::internal::http::{Authorization, ServiceClient, ServiceUrl};
use headwater_security::jaas;
use headwater_security::sasl::Mechanism;
use std::net::IpAddr;

/// A service whose address a profile can hold.
#[derive(Clone, Copy)]
pub struct Service {
    /// Its option in `profile set`.
    pub name: &'static str,
    pub variable: &'static str,
    pub default_url: &'static str,
}

pub const REGISTRY: Service =
    Service { name: "registry", variable: "HEADWATER_REGISTRY", default_url: "127.0.0.1:8081" };
pub const CONNECT: Service =
    Service { name: "connect", variable: "HEADWATER_CONNECT", default_url: "127.0.0.1:8083" };
pub const SQL: Service =
    Service { name: "sql", variable: "HEADWATER_SQL", default_url: "127.0.0.1:8088" };

impl Service {
    /// The address in its environment variable.
    pub fn of_environment(self) -> Option<String> {
        std::env::var(self.variable).ok().filter(|url| !url.is_empty())
    }

    /// The step that helps after a 401 or 403.
    pub fn login_remedy(self) -> String {
        let Self { name, variable, .. } = self;
        format!(
            "give a login with the permission for this: {variable}=https://USER:PASSWORD@HOST:PORT, or a profile's \
             Kafka login after `headwater profile set NAME --{name} https://HOST:PORT`"
        )
    }
}

/// The services of the command's profile.
#[derive(Clone, Debug, Default)]
pub struct Saved {
    /// The addresses by the services' names.
    pub urls: Pairs,
    /// Whether the command line names the profile.
    pub is_profile_named: bool,
    /// Whether the command line has a Kafka login of its own.
    pub is_login_given: bool,
    /// Whether the command line names brokers, and none of them is the profile's.
    pub has_other_brokers: bool,
    /// The same for `HEADWATER_BOOTSTRAP_SERVER`, if the command line names no brokers.
    pub has_other_variable: bool,
    /// Whether other brokers are an error, as with rpk's `-X brokers=`.
    pub is_strict: bool,
    /// The brokers to which the login belongs, if a producer has an address of its own.
    pub login_brokers: Option<String>,
}

impl Saved {
    /// Makes [`Self::check_cluster`] refuse all other brokers, also those of the environment.
    pub fn make_strict(&mut self) {
        self.has_other_brokers |= self.has_other_variable;
        self.is_strict = true;
    }

    /// Brokers select no service, so a command line with other brokers would still reach the profile's `url`. `-b` only
    /// gets a warning, because scripts pass further addresses of the profile's cluster.
    ///
    /// # Errors
    /// The check is strict, the brokers are others, and `option` names no address.
    pub fn check_cluster(
        &self,
        service: Service,
        option: Option<&str>,
        url: Option<&str>,
    ) -> Result<(), Failure> {
        let is_chosen =
            self.is_profile_named || option.is_some() || service.of_environment().is_some();
        let name = service.name;
        if is_chosen || !self.has_other_brokers || url.is_none() || url != self.urls.get(name) {
            return Ok(());
        }
        let text = format!("the brokers are not the profile's, but the address for --{name} is");
        let remedy =
            format!("name the server with --{name} URL, or its cluster with --profile NAME");
        if self.is_strict {
            return Err(Failure::usage(text).with_remedy(remedy));
        }
        tell(&format!("warning: {text}; {remedy}"));
        Ok(())
    }

    /// A profile's password must not reach another server than the profile's own unasked. If the profile has no address
    /// for the service, that is a server on this machine or on a host of `brokers`. The URLs hold no login.
    pub fn shares_login_with(&self, service: Service, urls: &str, brokers: &str) -> bool {
        let is_own = match self.urls.get(service.name) {
            Some(saved) => saved == urls.trim(),
            None => is_beside_brokers(urls, brokers),
        };
        self.is_profile_named || self.is_login_given || is_own
    }
}

/// A client for a service. It chooses the address in the same order as the brokers' address.
///
/// # Errors
/// The address is malformed, or no OAuth token can be had.
pub fn client(
    service: Service,
    option: Option<String>,
    global: &Global,
) -> Result<ServiceClient, Failure> {
    Ok(ServiceClient::new(find(service, option, global)?, global.client.security.clone()))
}

fn find(service: Service, option: Option<String>, global: &Global) -> Result<ServiceUrl, Failure> {
    let saved = global.services.urls.get(service.name).map(str::to_owned);
    global.services.check_cluster(service, option.as_deref(), saved.as_deref().map(str::trim))?;
    let of_named = saved.clone().filter(|_| global.services.is_profile_named);
    let named = option.or(of_named).or_else(|| service.of_environment()).or(saved);
    let mut server = ServiceUrl::parse(named.as_deref().unwrap_or(service.default_url))
        .map_err(Failure::usage)?;
    let brokers = &global.bootstrap_server;
    if server.login.is_none()
        && is_private(&server)
        && named.is_some_and(|url| global.services.shares_login_with(service, &url, brokers))
    {
        server.login = KafkaLogin::of(&global.client)?.map(|login| match login {
            KafkaLogin::Password(pair) => Authorization::basic(pair),
            KafkaLogin::Token(token) => Authorization::bearer(&token),
        });
    }
    Ok(server)
}

/// Whether the requests are encrypted or stay on this machine.
pub fn is_private(server: &ServiceUrl) -> bool {
    server.is_https() || is_local(host(&server.url))
}

/// Whether all these servers are on this machine, or on a host of `brokers`.
pub fn is_beside_brokers(urls: &str, brokers: &str) -> bool {
    urls.split(',').map(host).all(|name| {
        is_local(name) || brokers.split(',').any(|one| host(one).eq_ignore_ascii_case(name))
    })
}

/// The host of `HOST:PORT`, or of a URL without a login.
fn host(address: &str) -> &str {
    let address = address.trim();
    let rest = address.split_once("://").map_or(address, |(_, rest)| rest);
    let authority = rest.split(['/', '?', '#']).next().unwrap_or_default();
    let host = match authority.strip_prefix('[') {
        Some(bracketed) => bracketed.split(']').next(),
        None => authority.split(':').next(),
    };
    host.unwrap_or_default()
}

fn is_local(host: &str) -> bool {
    host.eq_ignore_ascii_case("localhost") || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
}

/// A SASL login in the form that HTTP needs.
pub enum KafkaLogin {
    /// `USER:PASSWORD`.
    Password(String),
    Token(String),
}

impl KafkaLogin {
    /// `None` without SASL, and for a login that HTTP cannot carry, such as a delegation token.
    ///
    /// # Errors
    /// No OAuth token can be had.
    pub fn of(client: &ClientSettings) -> Result<Option<Self>, Failure> {
        let given = &client.security_settings;
        if !client.security.protocol().starts_with("SASL") {
            return Ok(None);
        }
        let mechanism = given.get("sasl.mechanism").or(given.get("sasl.mechanisms"));
        if mechanism.is_some_and(|name| name.eq_ignore_ascii_case(Mechanism::OAuthBearer.name())) {
            return token(&client.security).map(|token| Some(Self::Token(token)));
        }
        let modules = given.get("sasl.jaas.config").and_then(|line| jaas::parse_line(line).ok());
        let of_jaas = modules.iter().flatten().find_map(|module| {
            module
                .option("username")
                .zip(module.option("password"))
                .filter(|_| !is_token(module.option("tokenauth")))
        });
        let own = |name| given.get(name).filter(|value| !value.is_empty());
        let pair = own("sasl.username").zip(own("sasl.password")).or(of_jaas);
        let pair = pair.filter(|(user, _)| !user.contains(':'));
        Ok(pair.map(|(user, password)| Self::Password(format!("{user}:{password}"))))
    }
}

/// Whether the login is a delegation token.
pub fn is_delegated(client: &ClientSettings) -> bool {
    let line = client.security_settings.get("sasl.jaas.config");
    let modules = line.and_then(|line| jaas::parse_line(line).ok());
    modules.iter().flatten().any(|module| is_token(module.option("tokenauth")))
}

fn is_token(tokenauth: Option<&str>) -> bool {
    tokenauth.is_some_and(|it| it.eq_ignore_ascii_case("true"))
}

/// Takes the token out of the first message of an OAUTHBEARER login (RFC 7628).
fn token(security: &Security) -> Result<String, Failure> {
    let mut begun = None;
    let begin = async {
        begun = Some(security.begin_login().await);
        Ok(())
    };
    // The caller may be inside a runtime, where no second one can start.
    drop(std::thread::scope(|scope| scope.spawn(|| block_on(begin).is_ok()).join()));
    let login = begun.transpose().map_err(Failure::failed)?.flatten();
    let message = login.and_then(|mut login| login.step(&[]).ok()?);
    let message = message.map(|message| String::from_utf8_lossy(message.expose()).into_owned());
    let token = message
        .iter()
        .flat_map(|text| text.split('\x01'))
        .find_map(|part| part.strip_prefix("auth=Bearer "));
    token.map(str::to_owned).ok_or_else(|| Failure::failed("cannot get an OAuth token"))
}

#[cfg(test)]
mod tests {
    use super::*;

    const SCRAM: &str = "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=SCRAM-SHA-512\n";
    const JAAS: &str = "sasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required \
                        username=\"ann\" password=\"p@ss\"";
    /// No environment has its variable.
    const SERVICE: Service = Service { variable: "HEADWATER_NO_SUCH_SERVICE", ..CONNECT };

    fn global(settings: &str) -> Global {
        let bootstrap_server = "z.example:9092, a.example:9092".to_owned();
        let client = ClientSettings::parse(settings).unwrap();
        Global { bootstrap_server, client, ..Global::default() }
    }

    fn sent(global: &Global, url: Option<&str>) -> Option<Authorization> {
        find(SERVICE, url.map(str::to_owned), global).unwrap().login
    }

    #[test]
    fn the_kafka_password_goes_only_to_a_named_and_private_address() {
        let (global, ann) =
            (global(&format!("{SCRAM}{JAAS};")), Some(Authorization::basic("ann:p@ss")));
        for url in ["https://a.example", "localhost:1", "http://127.0.0.2:1/x", "[::1]:1"] {
            assert_eq!(sent(&global, Some(url)), ann, "{url}");
        }
        for url in
            ["a.example:1", "127.0.0.1.example", "http://a.example/localhost", "[2001:db8::1]:1"]
        {
            assert_eq!(sent(&global, Some(url)), None, "{url}");
        }
        assert_eq!(sent(&global, None), None);
        assert_eq!(sent(&global, Some("https://b.example")), None, "it is no broker's host");
        assert_eq!(
            sent(&global, Some("https://bob:x@a.example")),
            Some(Authorization::basic("bob:x"))
        );
    }

    #[test]
    fn a_profile_with_an_address_logs_in_elsewhere_only_if_it_is_named() {
        let mut global = global(&format!("{SCRAM}sasl.username=ann\nsasl.password=p"));
        global.services.urls.0.push(("connect".into(), "https://a.example".into()));
        assert_eq!(sent(&global, None), Some(Authorization::basic("ann:p")));
        assert_eq!(sent(&global, Some("https://b.example")), None);
        global.services.is_profile_named = true;
        assert_eq!(sent(&global, Some("https://b.example")), Some(Authorization::basic("ann:p")));
    }

    #[tokio::test]
    async fn an_oauth_token_is_sent_and_a_delegation_token_is_not() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, "a.b.c\n").unwrap();
        let oauth = global(&format!(
            "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=OAUTHBEARER\n\
             sasl.oauthbearer.token.endpoint.url=file:{}",
            file.path().display()
        ));
        assert_eq!(sent(&oauth, Some("localhost:1")).unwrap().0, "Bearer a.b.c");
        let delegated = global(&format!("{SCRAM}{JAAS} tokenauth=\"true\";"));
        assert_eq!(sent(&delegated, Some("localhost:1")), None);
    }
}
