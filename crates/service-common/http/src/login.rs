//! The login: its settings, and the check of a request against a users file or at a broker.

use crate::files::{self, Watched};
use crate::kafka_login::{Credentials, Failure, KafkaLogin};
use crate::settings::SettingsError;
use crate::throttle::LoginThrottle;
use crate::users::{User, Users};
use axum::http::{HeaderMap, HeaderValue, header};
use base64::Engine;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use headwater_security::{Principal, Secret, jaas};
use headwater_settings::{Settings, text};
use parking_lot::RwLock;
use sha2::{Digest, Sha256};
use std::net::IpAddr;

/// `USER:PASSWORD` of the node's own services. The brokers' listener for clients may not know that user.
pub const NODE_LOGIN: &str = "authentication.node.user.info";

headwater_settings::table! {
    SETTINGS:
    METHOD = text("authentication.method").one_of(&["KAFKA", "BASIC", "NONE", "OPEN"]);
    REALM = text("authentication.realm");
    ROLES = text("authentication.roles");
    SKIP_PATHS = text("authentication.skip.paths");
    USERS_FILE = text("authentication.users.file");
    JAAS_FILE = text("java.security.auth.login.config");
    NODE = text(NODE_LOGIN);
    OF_KAFKA = text("authentication.kafka.*");
}

#[derive(Debug)]
pub(crate) struct Login {
    /// The value of `WWW-Authenticate`.
    pub challenge: HeaderValue,
    skip_paths: Vec<String>,
    /// At least one of these two is present.
    file: Option<UsersFile>,
    kafka: Option<KafkaLogin>,
    /// The hash of [`NODE_LOGIN`].
    node: Option<Secret>,
    throttle: LoginThrottle,
}

#[derive(Debug)]
struct UsersFile {
    /// `*` stands for any role, and `**` for any user.
    roles: Vec<String>,
    users: RwLock<Users>,
    path: String,
    watched: Watched,
}

#[derive(Debug, PartialEq)]
pub(crate) enum Denied {
    /// The request has no usable credentials.
    Missing,
    /// They are wrong. The reason is only for the log.
    Rejected(String),
    LacksRole,
    /// No broker could check them, or the throttle has given them no turn.
    Unchecked(String),
}

impl Login {
    /// Gives `None` if the settings ask for no login.
    pub fn parse(given: &Settings) -> Result<Option<Login>, SettingsError> {
        let is_kafka = given.get(METHOD) == Some("KAFKA");
        let of_kafka = given.given().keys().find(|name| OF_KAFKA.has_name(name));
        if let Some(name) = of_kafka.filter(|_| !is_kafka) {
            return Err(SettingsError(format!("{name} has no effect without {METHOD}=KAFKA")));
        }
        let path = match (given.get(METHOD), given.get(USERS_FILE)) {
            (None | Some("NONE" | "OPEN"), None) => return Ok(None),
            (Some("KAFKA"), _)
                if given.given().get(ROLES.name).is_some_and(|it| it.trim() != "**") =>
            {
                Err(format!("Kafka's users have no roles: remove {ROLES}, and use ACLs"))
            }
            (Some("BASIC"), None) => users_file_of_jaas(given).map(Some),
            (Some(method @ ("NONE" | "OPEN")), Some(_)) => Err(format!(
                "{USERS_FILE} has no effect with {METHOD}={method}: remove one of them"
            )),
            (_, path) => Ok(path.map(str::to_owned)),
        };
        let kafka = is_kafka.then(|| KafkaLogin::parse(given)).transpose()?;
        path.and_then(|path| Login::new(given, path, kafka)).map(Some).map_err(SettingsError)
    }

    fn new(
        given: &Settings,
        path: Option<String>,
        kafka: Option<KafkaLogin>,
    ) -> Result<Login, String> {
        let realm = given.get(REALM).unwrap_or("Headwater");
        let challenge = HeaderValue::try_from(format!("Basic realm={realm:?}"))
            .map_err(|_| format!("{REALM} does not fit into a header"))?;
        let skip_paths: Vec<_> = given.list(SKIP_PATHS).into_iter().map(str::to_owned).collect();
        let is_pattern =
            |path: &&String| path.starts_with('/') && !path.trim_end_matches("/*").contains('*');
        if let Some(path) = skip_paths.iter().find(|path| !is_pattern(path)) {
            return Err(format!("{SKIP_PATHS}: write {path} as /PATH or /PATH/*"));
        }
        let file = path.map(|path| UsersFile::read(given, path)).transpose()?;
        let node = given.get(NODE).map(|login| Secret::from(Sha256::digest(login).to_vec()));
        Ok(Login { challenge, skip_paths, file, kafka, node, throttle: LoginThrottle::default() })
    }

    /// Whether a path needs no login.
    pub fn skips(&self, path: &str) -> bool {
        let fits = |pattern: &String| match pattern.strip_suffix("/*") {
            Some(folder) => path
                .strip_prefix(folder)
                .is_some_and(|rest| rest.is_empty() || rest.starts_with('/')),
            None => path == pattern,
        };
        // A service might resolve `..`, and so leave the open folder.
        self.skip_paths.iter().any(fits)
            && !path.to_ascii_lowercase().replace("%2e", ".").contains("..")
    }

    /// `certified` is the owner of the client's certificate, or the anonymous user.
    pub async fn check(
        &self,
        headers: &HeaderMap,
        certified: &Principal,
        address: IpAddr,
    ) -> Result<Principal, Denied> {
        let Some(header) = headers.get(header::AUTHORIZATION) else {
            let counts = self.kafka.is_some() && *certified != Principal::anonymous();
            return counts.then(|| certified.clone()).ok_or(Denied::Missing);
        };
        let credentials = credentials(header).ok_or(Denied::Missing)?;
        let login = match &credentials {
            Credentials::Password { user, password } => (user.as_str(), password.as_str()),
            Credentials::Token(token) => (token.as_str(), ""),
        };
        let is_wrong = |denied: &Denied| matches!(denied, Denied::Rejected(_));
        let outcome = self.throttle.run(address, login, self.verify(&credentials), is_wrong).await;
        outcome.unwrap_or_else(|| Err(Denied::Unchecked(LoginThrottle::BUSY.to_owned())))
    }

    /// Checks the credentials of an admitted request again.
    pub async fn still_admits(&self, header: &HeaderValue) -> bool {
        let Some(credentials) = credentials(header) else { return false };
        self.verify(&credentials).await.is_ok()
    }

    async fn verify(&self, credentials: &Credentials) -> Result<Principal, Denied> {
        if let (Some(node), Credentials::Password { user, password }) = (&self.node, credentials)
            && Sha256::digest(format!("{user}:{password}")).as_slice() == node.expose()
        {
            return Ok(Principal::user(user));
        }
        if let (Some(file), Credentials::Password { user, password }) = (&self.file, credentials)
            && let Some(outcome) = file.check(user, password)
        {
            return outcome;
        }
        let Some(kafka) = &self.kafka else {
            return Err(Denied::Rejected("the users file has no such credentials".to_owned()));
        };
        kafka.check(credentials).await.map_err(|failure| match failure {
            Failure::Rejected(reason) => Denied::Rejected(reason),
            Failure::Unavailable(reason) => Denied::Unchecked(reason),
        })
    }

    /// Reads the users again if their file has changed. It blocks.
    pub fn reload(&self) {
        self.file.iter().for_each(UsersFile::reload);
    }
}

impl UsersFile {
    fn read(given: &Settings, path: String) -> Result<UsersFile, String> {
        let watched = Watched::new(vec![path.clone()]);
        let users =
            Users::read(&path).map_err(|why| format!("the users file is unusable: {why}"))?;
        let has_roles = given.given().contains_key(ROLES.name);
        let roles = if has_roles { given.list(ROLES) } else { vec!["**"] };
        let roles: Vec<_> = roles.into_iter().map(str::to_owned).collect();
        if !users.all().any(|user| admits(&roles, user)) {
            return Err(format!(
                "nobody could log in: {path} has no user, or none with a role of {ROLES}"
            ));
        }
        Ok(UsersFile { roles, users: RwLock::new(users), path, watched })
    }

    /// Gives `None` if the name or the password is wrong.
    fn check(&self, name: &str, password: &str) -> Option<Result<Principal, Denied>> {
        let users = self.users.read();
        let user = users.check(name, password)?;
        Some(admits(&self.roles, user).then(|| user.principal.clone()).ok_or(Denied::LacksRole))
    }

    fn reload(&self) {
        if !self.watched.has_changed() {
            return;
        }
        match Users::read(&self.path) {
            Ok(users) => {
                *self.users.write() = users;
                tracing::info!("the HTTP server has reloaded its users");
            }
            Err(error) => tracing::warn!(%error, "the HTTP server keeps its old users"),
        }
    }
}

fn admits(roles: &[String], user: &User) -> bool {
    roles.iter().any(|role| match role.as_str() {
        "**" => true,
        "*" => !user.roles.is_empty(),
        _ => user.roles.contains(role),
    })
}

/// Clients send `NAME:PASSWORD` in UTF-8 or in Latin-1.
fn credentials(header: &HeaderValue) -> Option<Credentials> {
    let (scheme, encoded) = header.to_str().ok()?.split_once(' ')?;
    if scheme.eq_ignore_ascii_case("Bearer") {
        return Some(Credentials::Token(encoded.trim().to_owned()));
    }
    let bytes = STANDARD_NO_PAD.decode(encoded.trim().trim_end_matches('=')).ok()?;
    let text = String::from_utf8(bytes)
        .unwrap_or_else(|error| error.as_bytes().iter().copied().map(char::from).collect());
    let (user, password) = text.split_once(':').filter(|_| scheme.eq_ignore_ascii_case("Basic"))?;
    Some(Credentials::Password { user: user.to_owned(), password: password.to_owned() })
}

/// The section that the realm names has one module, and its option `file` names the users.
fn users_file_of_jaas(given: &Settings) -> Result<String, String> {
    let (Some(path), Some(realm)) = (given.get(JAAS_FILE), given.get(REALM)) else {
        return Err(format!(
            "{METHOD}=BASIC needs users: set {USERS_FILE}, or both {JAAS_FILE} and {REALM}"
        ));
    };
    // Java also takes a URL, and a second `=`.
    let path = path.trim_start_matches('=').trim_start_matches("file:");
    let unusable = |why: String| format!("the JAAS file {path} is unusable: {why}");
    let bytes = files::read(path).map_err(|error| unusable(error.to_string()))?;
    let text =
        headwater_types::text::decode(&bytes).map_err(|error| unusable(error.to_string()))?;
    let file = jaas::File::parse(&text).map_err(|error| unusable(error.to_string()))?;
    match file.section(realm) {
        None => Err(unusable(format!("it has no section {realm}, which {REALM} names"))),
        Some([module]) if module.class().ends_with(".PropertyFileLoginModule") => {
            let file = module.option("file").map(str::to_owned);
            file.ok_or_else(|| unusable(format!("the module of {realm} lacks the option file")))
        }
        Some(_) => Err(unusable(format!(
            "the section {realm} must hold Jetty's PropertyFileLoginModule alone, because \
             Headwater has no other login module"
        ))),
    }
}
