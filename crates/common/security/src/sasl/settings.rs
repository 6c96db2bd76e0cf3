//! The SASL settings of one listener, under Kafka's names.

use super::classes::{check_modules, serves};
use super::jwt::ExpectedClaims;
use super::{Mechanism, SettingsError, check_classes};
use crate::jaas::{self, Module};
use std::time::Duration;

type Lookup<'a> = &'a dyn Fn(&str) -> Option<String>;

/// The prefix of the PLAIN module's options that hold the users' passwords.
const USER_PREFIX: &str = "user_";

/// The checked SASL settings of a listener.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServerSettings {
    enabled: Vec<Enabled>,
    oauth: Option<(JwksSource, ExpectedClaims)>,
    frame_bytes_max: usize,
    failure_delay: Duration,
    warnings: Vec<String>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Enabled {
    mechanism: Mechanism,
    modules: Vec<Module>,
    /// 0 is no limit.
    session_max_ms: u64,
}

/// Where the keys for OAuth tokens come from: `sasl.oauthbearer.jwks.endpoint.*`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JwksSource {
    /// Begins with `https://`, `http://` or `file:`.
    pub url: String,
    /// The time between two fetches.
    pub refresh: Duration,
    /// The wait after a failed fetch. It doubles with each further one.
    pub retry_backoff: Duration,
    /// The longest such wait.
    pub retry_backoff_max: Duration,
}

impl ServerSettings {
    /// Reads the settings. `lookup` gives the listener's value of a setting. It is also asked for names with a
    /// mechanism in front, such as `plain.sasl.jaas.config`. `file` is the listener's section of the JAAS file.
    ///
    /// # Errors
    /// A setting is wrong, missing or cannot be honoured.
    pub fn parse(
        lookup: &dyn Fn(&str) -> Option<String>,
        file: &[Module],
    ) -> Result<Self, SettingsError> {
        let lookup = &|name: &str| {
            lookup(name).map(|value| value.trim().to_owned()).filter(|value| !value.is_empty())
        };
        let frame_bytes_max = number(lookup, "sasl.server.max.receive.size", 524_288)?;
        let mut settings = Self {
            enabled: Vec::new(),
            oauth: None,
            frame_bytes_max: usize::try_from(frame_bytes_max).unwrap_or(usize::MAX),
            failure_delay: Duration::from_millis(number(
                lookup,
                "connection.failed.authentication.delay.ms",
                100,
            )?),
            warnings: Vec::new(),
        };
        let mut names = list(lookup, "sasl.enabled.mechanisms");
        if names.is_empty() {
            // Kafka's default.
            names.push("GSSAPI".to_owned());
        }
        for name in names {
            let mechanism = Mechanism::parse(&name)
                .map_err(|error| SettingsError(format!("{error} in sasl.enabled.mechanisms")))?;
            if settings.of(mechanism).is_none() {
                settings.enable(mechanism, lookup, file)?;
            }
        }
        let has_users =
            |module: &Module| module.options().any(|(name, _)| name.starts_with(USER_PREFIX));
        if settings.of(Mechanism::Plain).is_some() && !settings.plain_modules().any(has_users) {
            let warning =
                "nobody can log in with PLAIN, because no PlainLoginModule has an option user_NAME";
            settings.warnings.push(warning.to_owned());
        }
        Ok(settings)
    }

    fn enable(
        &mut self,
        mechanism: Mechanism,
        lookup: Lookup<'_>,
        file: &[Module],
    ) -> Result<(), SettingsError> {
        let prefix = mechanism.name().to_ascii_lowercase();
        // As in Kafka, a server reads the JAAS line only with the mechanism in front.
        let line_name = format!("{prefix}.sasl.jaas.config");
        let modules = match lookup(&line_name) {
            Some(line) => jaas::parse_line(&line)
                .map_err(|error| SettingsError(format!("{line_name}: {error}")))?,
            None => without_placeholders(file)?,
        };
        if mechanism == Mechanism::Plain && modules.is_empty() {
            return Err(SettingsError(format!(
                "PLAIN needs its users in listener.name.NAME.{line_name}, or in the section KafkaServer of the JAAS file"
            )));
        }
        check_modules(mechanism, &modules)?;
        let lookup = &|name: &str| lookup(&format!("{prefix}.{name}")).or_else(|| lookup(name));
        check_classes(lookup)?;
        if mechanism == Mechanism::OAuthBearer {
            let source = jwks_source(lookup)?;
            if source.url.starts_with("http:") {
                let warning = "sasl.oauthbearer.jwks.endpoint.url uses http, so anyone on the way can replace the keys";
                self.warnings.push(warning.to_owned());
            }
            let expected = expected_claims(lookup)?;
            let waived = [
                ("issuer", expected.issuer.is_none()),
                ("audience", expected.audiences.is_empty()),
            ];
            for (claim, _) in waived.into_iter().filter(|(_, is_waived)| *is_waived) {
                self.warnings.push(format!(
                    "tokens of any {claim} are accepted: set sasl.oauthbearer.expected.{claim}"
                ));
            }
            self.oauth = Some((source, expected));
        }
        let session_max_ms = number(lookup, "connections.max.reauth.ms", 0)?;
        self.enabled.push(Enabled { mechanism, modules, session_max_ms });
        Ok(())
    }

    /// `sasl.enabled.mechanisms`.
    pub fn mechanisms(&self) -> Vec<Mechanism> {
        self.enabled.iter().map(|enabled| enabled.mechanism).collect()
    }

    /// `sasl.server.max.receive.size`: the largest frame before the login.
    pub fn frame_bytes_max(&self) -> usize {
        self.frame_bytes_max
    }

    /// `connection.failed.authentication.delay.ms`: how long a client waits for a refusal.
    pub fn failure_delay(&self) -> Duration {
        self.failure_delay
    }

    /// The source of the keys, if OAUTHBEARER is enabled.
    pub fn jwks(&self) -> Option<&JwksSource> {
        self.oauth.as_ref().map(|(source, _)| source)
    }

    /// Warnings to log at startup.
    pub fn warnings(&self) -> &[String] {
        &self.warnings
    }

    /// The login modules of an enabled mechanism, from its line or from the file.
    pub fn modules(&self, mechanism: Mechanism) -> &[Module] {
        self.of(mechanism).map_or(&[], |enabled| &enabled.modules)
    }

    /// The `sasl.jaas.config` with which this node logs in to other nodes. It holds passwords.
    pub fn jaas_line(&self, mechanism: Mechanism) -> String {
        jaas::to_line(self.modules(mechanism))
    }

    pub(super) fn plain_password(&self, user: &str) -> Option<&str> {
        let option = format!("{USER_PREFIX}{user}");
        self.plain_modules().find_map(|module| module.option(&option))
    }

    pub(super) fn expected_claims(&self) -> Option<&ExpectedClaims> {
        self.oauth.as_ref().map(|(_, claims)| claims)
    }

    pub(super) fn session_max_ms(&self, mechanism: Mechanism) -> Option<u64> {
        self.of(mechanism).map(|enabled| enabled.session_max_ms).filter(|ms| *ms > 0)
    }

    fn plain_modules(&self) -> impl Iterator<Item = &Module> {
        self.modules(Mechanism::Plain).iter().filter(|module| serves(module, Mechanism::Plain))
    }

    fn of(&self, mechanism: Mechanism) -> Option<&Enabled> {
        self.enabled.iter().find(|enabled| enabled.mechanism == mechanism)
    }
}

/// Java replaces `${NAME}` in a JAAS file by a system property. Taken as it stands, it would be a guessable password.
fn without_placeholders(file: &[Module]) -> Result<Vec<Module>, SettingsError> {
    let has_one = |value: &str| value.split_once("${").is_some_and(|(_, rest)| rest.contains('}'));
    match file.iter().flat_map(Module::options).find(|(_, value)| has_one(value)) {
        None => Ok(file.to_vec()),
        Some((name, _)) => Err(SettingsError(format!(
            "the option {name} of the JAAS file refers to a Java system property; write the value itself, or use \
             sasl.jaas.config with config.providers"
        ))),
    }
}

fn jwks_source(lookup: Lookup<'_>) -> Result<JwksSource, SettingsError> {
    const URL: &str = "sasl.oauthbearer.jwks.endpoint.url";
    let url = lookup(URL).ok_or_else(|| {
        needs(URL, "the address of the provider's keys, because unsigned tokens are refused")
    })?;
    if !["https://", "http://", "file:"].iter().any(|scheme| url.starts_with(scheme)) {
        return Err(SettingsError(format!("{URL} must begin with https://, http:// or file:")));
    }
    let time = |name: &str, default| {
        number(lookup, &format!("sasl.oauthbearer.jwks.endpoint.{name}"), default)
            .map(Duration::from_millis)
    };
    Ok(JwksSource {
        url,
        refresh: time("refresh.ms", 3_600_000)?,
        retry_backoff: time("retry.backoff.ms", 100)?,
        retry_backoff_max: time("retry.backoff.max.ms", 10_000)?,
    })
}

/// Issuer and audience are required unless the operator waives them, because a provider signs tokens for other services
/// too. As in Kafka, a waiver does not switch off a value that is set.
fn expected_claims(lookup: Lookup<'_>) -> Result<ExpectedClaims, SettingsError> {
    const ISSUER: &str = "sasl.oauthbearer.expected.issuer";
    const AUDIENCE: &str = "sasl.oauthbearer.expected.audience";
    let is_waived = |claim: &str| {
        let value = lookup(&format!("sasl.oauthbearer.allow.unverified.{claim}"));
        value.is_some_and(|value| value.eq_ignore_ascii_case("true"))
    };
    let (issuer, audiences) = (lookup(ISSUER), list(lookup, AUDIENCE));
    if issuer.is_none() && !is_waived("issuer") {
        return Err(needs(ISSUER, "the claim \"iss\" of your tokens"));
    }
    if audiences.is_empty() && !is_waived("audience") {
        return Err(needs(AUDIENCE, "the claim \"aud\" of your tokens"));
    }
    Ok(ExpectedClaims {
        issuer,
        audiences,
        subject_claim: lookup("sasl.oauthbearer.sub.claim.name")
            .unwrap_or_else(|| "sub".to_owned()),
        clock_skew_ms: number(lookup, "sasl.oauthbearer.clock.skew.seconds", 30)?
            .saturating_mul(1000),
    })
}

fn needs(setting: &str, value: &str) -> SettingsError {
    SettingsError(format!("OAUTHBEARER needs {setting}; set it to {value}"))
}

fn number(lookup: Lookup<'_>, name: &str, default: u64) -> Result<u64, SettingsError> {
    let Some(value) = lookup(name) else { return Ok(default) };
    value.parse().map_err(|_| {
        SettingsError(format!("{name} must be a whole number from 0 on, not '{value}'"))
    })
}

fn list(lookup: Lookup<'_>, name: &str) -> Vec<String> {
    let value = lookup(name).unwrap_or_default();
    value.split(',').map(str::trim).filter(|item| !item.is_empty()).map(str::to_owned).collect()
}
