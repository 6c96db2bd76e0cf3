//! The client of an OpenID Connect provider: the authorization code flow with PKCE (RFC 7636).
//!
//! Each login reads the provider's metadata and keys again. So the console starts while the provider is down, and
//! follows a rotation of its keys at once. No error here may show a code, a token or the client's secret.

use super::now_ms;
use crate::config::{ConfigError, PublicUrl, plain, reject_empty};
use crate::failure::{Failure, Outcome};
use crate::session::SERVICE;
use aws_lc_rs::digest::{SHA256, digest};
use axum::http::Uri;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use headwater_client::Security;
use headwater_client::internal::http::{Authorization, Call};
use headwater_security::{ExpectedToken, Principal, verify_token};
use headwater_settings::{Finding, Properties, full_name, take, take_table, text};
use headwater_types::nearest;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::net::IpAddr;

headwater_settings::table! {
    TABLE:
    ISSUER = text("oidc.issuer.url");
    CLIENT_ID = text("oidc.client.id");
    CLIENT_SECRET = text("oidc.client.secret");
    SCOPES = text("oidc.scopes").or("profile,email");
    CLAIM = text("oidc.principal.claim").or("sub");
    PREFIX = text("oidc.principal.prefix").or("oidc:");
    ALLOWED = text("oidc.allowed.users");
    PRIVILEGED = text("oidc.privileged.users");
}

/// The value of [`PREFIX`] that turns it off. An empty value may come from a variable that was not set.
const NO_PREFIX: &str = "none";
/// Only a prefix with this end keeps names apart from Kafka's users. `CN=`, for example, would give a node's name.
const SEPARATOR: char = ':';
/// The page to which the provider sends the browser back.
const CALLBACK: &str = "/login/callback";
const CLOCK_SKEW_MS: u64 = 60_000;
const NAME_BYTES_MAX: usize = 255;
const RESERVED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

#[derive(Clone)]
pub(crate) struct Provider {
    issuer: String,
    client_id: String,
    /// A public client has none.
    client_secret: Option<String>,
    scope: String,
    claim: String,
    prefix: String,
    /// If it is empty, the ACLs alone decide.
    allowed: Vec<String>,
    privileged: Vec<String>,
    /// `None` trusts the system's certificates.
    tls: Option<Security>,
    pub console: PublicUrl,
}

/// The parts of the provider's metadata that the console uses.
#[derive(Deserialize)]
struct Metadata {
    issuer: String,
    authorization_endpoint: String,
    token_endpoint: String,
    jwks_uri: String,
    userinfo_endpoint: Option<String>,
    end_session_endpoint: Option<String>,
    token_endpoint_auth_methods_supported: Option<Vec<String>>,
}

/// The secrets of one attempt to log in.
#[derive(Serialize, Deserialize)]
pub(super) struct Attempt {
    pub state: String,
    pub nonce: String,
    pub verifier: String,
}

/// A person whom the provider has confirmed.
pub(super) struct Person {
    /// With the prefix.
    pub user: String,
    pub id_token: String,
}

impl Provider {
    /// Takes `oidc.*`.
    pub fn from_settings(
        given: &mut Properties,
        console: Option<&PublicUrl>,
        warnings: &mut Vec<Finding>,
    ) -> Result<Option<Provider>, ConfigError> {
        if !given.keys().any(|name| name.starts_with("oidc.")) {
            return Ok(None);
        }
        reject_empty(given, &[CLIENT_SECRET, CLAIM, PREFIX, ALLOWED])?;
        let ssl = take(given, "oidc.ssl.");
        let own = take_table(TABLE, given).map_err(ConfigError)?;
        if let Some(unknown) = given.keys().find(|name| name.starts_with("oidc.")) {
            let near = nearest(unknown, TABLE.iter().map(|it| it.name));
            let advice = near.map(|near| format!("; did you mean {near}?")).unwrap_or_default();
            return Err(plain(format!("the console has no setting {unknown}{advice}")));
        }
        let (Some(issuer), Some(client_id), Some(console)) =
            (own.get(ISSUER), own.get(CLIENT_ID), console)
        else {
            return Err(plain(format!(
                "single sign-on needs {ISSUER}, {CLIENT_ID} and public.url"
            )));
        };
        let issuer = issuer.trim_end_matches('/');
        if !is_safe(issuer, ssl.is_empty()) || issuer.contains('?') {
            return Err(plain(format!(
                "{ISSUER} must be a URL like https://HOST/PATH. Only a provider on loopback may use http, \
                 and only without oidc.ssl.*"
            )));
        }
        let tls = (!ssl.is_empty()).then(|| {
            let ssl = ssl.iter().map(|(name, value)| (format!("ssl.{name}"), value.as_str()));
            Security::from_properties(ssl.chain([("security.protocol".to_owned(), "SSL")]))
        });
        let prefix = if own.text(PREFIX) == NO_PREFIX { "" } else { own.text(PREFIX) };
        if !prefix.ends_with(SEPARATOR) {
            let risk = "without a prefix that ends in a colon, a person may get the ACLs of a Kafka user, so \
                        people must not be able to choose their names at the provider";
            warnings.push(Finding::new(PREFIX.name, risk));
        }
        let allowed = own.list(ALLOWED);
        allowed.iter().try_for_each(|name| check_listed_name(name, prefix))?;
        let scopes = own.text(SCOPES).split([',', ' ']).filter(|it| !["", "openid"].contains(it));
        Ok(Some(Provider {
            issuer: issuer.to_owned(),
            client_id: client_id.to_owned(),
            client_secret: own.get(CLIENT_SECRET).map(str::to_owned),
            scope: std::iter::once("openid").chain(scopes).collect::<Vec<_>>().join(" "),
            claim: own.text(CLAIM).to_owned(),
            prefix: prefix.to_owned(),
            allowed: allowed.into_iter().map(str::to_owned).collect(),
            privileged: own.list(PRIVILEGED).into_iter().map(str::to_owned).collect(),
            tls: tls.transpose().map_err(|error| plain(format!("oidc.ssl.*: {error}")))?,
            console: console.clone(),
        }))
    }

    /// The settings that decide a person's name. A change of them ends all logins.
    pub fn naming(&self) -> String {
        format!("{} {} {} {}", self.issuer, self.client_id, self.claim, self.prefix)
    }

    /// Whether the settings list the people who may log in. Otherwise a cluster needs ACLs.
    pub fn lists_users(&self) -> bool {
        !self.allowed.is_empty()
    }

    /// Whether a person may log in. `user` has the prefix.
    pub(super) fn allows(&self, user: &str) -> bool {
        !self.lists_users() || self.allowed.iter().any(|name| name == user)
    }

    /// Whether a person may have the permissions of an administrator or a service. Without a [`SEPARATOR`], a name
    /// from the provider could be that of such a Kafka user, so the settings must list it.
    pub fn may_be_privileged(&self, principal: &Principal) -> bool {
        self.prefix.ends_with(SEPARATOR)
            || self.privileged.iter().any(|name| name == principal.name())
    }

    /// The provider's page at which the person logs in.
    pub(super) async fn login_url(&self, attempt: &Attempt) -> Outcome<String> {
        let endpoint = self.metadata().await?.authorization_endpoint;
        let challenge = URL_SAFE_NO_PAD.encode(digest(&SHA256, attempt.verifier.as_bytes()));
        let callback = self.console.join(CALLBACK);
        let query = [
            ("response_type", "code"),
            ("client_id", self.client_id.as_str()),
            ("redirect_uri", callback.as_str()),
            ("scope", self.scope.as_str()),
            ("state", attempt.state.as_str()),
            ("nonce", attempt.nonce.as_str()),
            ("code_challenge", challenge.as_str()),
            ("code_challenge_method", "S256"),
        ];
        Ok(with_query(&endpoint, &query))
    }

    /// The provider's page at which the person logs out, if it has one.
    pub(super) async fn logout_url(&self, id_token: Option<&str>) -> Option<String> {
        let (endpoint, home) =
            (self.metadata().await.ok()?.end_session_endpoint?, self.console.join("/"));
        let mut query = vec![
            ("client_id", self.client_id.as_str()),
            ("post_logout_redirect_uri", home.as_str()),
        ];
        query.extend(id_token.map(|token| ("id_token_hint", token)));
        Some(with_query(&endpoint, &query))
    }

    /// Exchanges a code for tokens, and checks them. `issuer` is the one that the callback names (RFC 9207).
    pub(super) async fn redeem(
        &self,
        attempt: &Attempt,
        code: &str,
        issuer: Option<&str>,
    ) -> Outcome<Person> {
        let metadata = self.metadata().await?;
        if issuer.is_some_and(|issuer| issuer != metadata.issuer) {
            return Err(Failure::forbidden("The answer is from another identity provider"));
        }
        let tokens = self.tokens(&metadata, attempt, code).await?;
        let id_token = string(&tokens, "id_token").ok_or_else(|| invalid("it is missing"))?;
        let keys = self.json(Call::get(&metadata.jwks_uri), "its keys").await?.to_string();
        let expected = ExpectedToken {
            issuer: &metadata.issuer,
            audience: &self.client_id,
            now_ms: i64::try_from(now_ms()).unwrap_or(i64::MAX),
            clock_skew_ms: CLOCK_SKEW_MS,
        };
        let mut claims = verify_token(id_token, keys.as_bytes(), &expected).map_err(invalid)?;
        self.check_binding(&claims, attempt)?;
        // Some providers give the claims of a scope only at this endpoint.
        if claims.get(&self.claim).is_none()
            && let Some(url) = &metadata.userinfo_endpoint
            && let Some(token) = string(&tokens, "access_token")
        {
            let headers = vec![("authorization", Authorization::bearer(token).0)];
            let info = self.json(Call { headers, ..Call::get(url) }, "the user's claims").await?;
            if info.get("sub") != claims.get("sub") {
                return Err(invalid("the provider describes another user"));
            }
            claims = info;
        }
        Ok(Person { user: self.user(&claims)?, id_token: id_token.to_owned() })
    }

    /// Checks that the provider has issued a token for this attempt and this client.
    fn check_binding(&self, claims: &Value, attempt: &Attempt) -> Outcome<()> {
        if string(claims, "nonce") != Some(attempt.nonce.as_str()) {
            return Err(invalid("its nonce belongs to another login"));
        }
        if string(claims, "azp").is_some_and(|party| party != self.client_id) {
            return Err(invalid("it was issued to another client"));
        }
        Ok(())
    }

    fn user(&self, claims: &Value) -> Outcome<String> {
        let claim = self.claim.as_str();
        let name = string(claims, claim).ok_or_else(|| {
            Failure::forbidden(format!("The identity provider gave no claim {claim}")).remedy(
                format!(
                    "Check the settings {} and {}.",
                    full_name(SERVICE, CLAIM.name),
                    full_name(SERVICE, SCOPES.name)
                ),
            )
        })?;
        // Some providers write the boolean as text.
        let is_unverified = |it: &Value| it.as_bool() != Some(true) && it.as_str() != Some("true");
        if claim == "email" && claims.get("email_verified").is_some_and(is_unverified) {
            return Err(Failure::forbidden("Your email address is not verified")
                .remedy("Verify it at the identity provider."));
        }
        let user = format!("{}{name}", self.prefix);
        if !(1..=NAME_BYTES_MAX).contains(&name.len())
            || name != name.trim()
            || name.contains(char::is_control)
            || Principal::user(&user) == Principal::anonymous()
        {
            return Err(Failure::forbidden(format!("The claim {claim} is not a valid user name")));
        }
        if !self.allows(&user) {
            let remedy = format!("Ask for your name in {}.", full_name(SERVICE, ALLOWED.name));
            return Err(
                Failure::forbidden(format!("{user} may not use this console")).remedy(remedy)
            );
        }
        Ok(user)
    }

    async fn tokens(&self, metadata: &Metadata, attempt: &Attempt, code: &str) -> Outcome<Value> {
        let callback = self.console.join(CALLBACK);
        let mut fields = vec![
            ("grant_type", "authorization_code"),
            ("code", code),
            ("redirect_uri", callback.as_str()),
            ("code_verifier", attempt.verifier.as_str()),
        ];
        let mut headers = vec![("content-type", "application/x-www-form-urlencoded".to_owned())];
        let methods = metadata.token_endpoint_auth_methods_supported.as_ref();
        let takes_basic =
            methods.is_none_or(|all| all.iter().any(|it| it == "client_secret_basic"));
        match self.client_secret.as_deref() {
            Some(secret) if takes_basic => {
                let login = format!("{}:{}", encode(&self.client_id), encode(secret));
                headers.push(("authorization", Authorization::basic(login).0));
            }
            secret => {
                fields.push(("client_id", self.client_id.as_str()));
                fields.extend(secret.map(|secret| ("client_secret", secret)));
            }
        }
        let body = form(&fields).into_bytes();
        self.json(Call { headers, body, ..Call::post(&metadata.token_endpoint) }, "tokens").await
    }

    async fn metadata(&self) -> Outcome<Metadata> {
        let url = format!("{}/.well-known/openid-configuration", self.issuer);
        let unusable = |reason: String| {
            Failure::unavailable(format!("The identity provider's metadata is unusable: {reason}"))
                .remedy(format!("Check the setting {}.", full_name(SERVICE, ISSUER.name)))
        };
        let found = self.json(Call::get(&url), "its metadata").await?;
        let found: Metadata =
            serde_json::from_value(found).map_err(|it| unusable(it.to_string()))?;
        if found.issuer.trim_end_matches('/') != self.issuer {
            return Err(unusable(format!("it names the issuer {:.200}", found.issuer)));
        }
        let required = [&found.authorization_endpoint, &found.token_endpoint, &found.jwks_uri];
        let are_safe = (required.into_iter())
            .chain(&found.userinfo_endpoint)
            .chain(&found.end_session_endpoint)
            .all(|url| is_safe(url, self.issuer.starts_with("http:")));
        if !are_safe {
            return Err(unusable("an endpoint does not use https".to_owned()));
        }
        Ok(found)
    }

    /// `wanted` names the answer in an error.
    async fn json(&self, mut call: Call<'_>, wanted: &str) -> Outcome<Value> {
        call.headers.push(("accept", "application/json".to_owned()));
        let call = Call { tls: self.tls.as_ref(), ..call };
        let answer = call.send().await.map_err(|error| {
            Failure::unavailable(format!("The identity provider does not answer: {error}")).remedy(
                format!(
                    "Try again later, or check the settings {} and {}.",
                    full_name(SERVICE, ISSUER.name),
                    full_name(SERVICE, "oidc.ssl.*")
                ),
            )
        })?;
        let body: Value = serde_json::from_slice(&answer.body).unwrap_or_default();
        if answer.status == 200 && body.is_object() {
            return Ok(body);
        }
        // The error's description is left out, because it may quote the request.
        let code = string(&body, "error").map(|it| format!(", {it:.60}")).unwrap_or_default();
        Err(Failure::unavailable(format!(
            "The identity provider did not give {wanted} (status {}{code})",
            answer.status
        ))
        .remedy(format!(
            "Try again, or compare the settings {} with the client at the provider.",
            full_name(SERVICE, "oidc.*")
        )))
    }
}

fn invalid(reason: impl std::fmt::Display) -> Failure {
    Failure::forbidden(format!("The ID token is invalid: {reason}"))
}

fn string<'a>(object: &'a Value, name: &str) -> Option<&'a str> {
    object.get(name)?.as_str()
}

/// Rejects an entry of [`ALLOWED`] that would match nobody.
fn check_listed_name(name: &str, prefix: &str) -> Result<(), ConfigError> {
    if name.contains(['*', ';']) {
        return Err(plain(format!("{ALLOWED}: {name} is no name; list each user, with commas")));
    }
    let bare = name.strip_prefix("User:").unwrap_or(name);
    let right = format!("{prefix}{}", bare.strip_prefix(prefix).unwrap_or(bare));
    if name == right { Ok(()) } else { Err(plain(format!("{ALLOWED}: write {name} as {right}"))) }
}

/// Whether secrets may go to a URL.
fn is_safe(url: &str, allows_loopback: bool) -> bool {
    let Ok(uri) = url.parse::<Uri>() else { return false };
    let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
    let is_loopback = host == "localhost" || host.parse().is_ok_and(|it: IpAddr| it.is_loopback());
    let has_login = uri.authority().is_some_and(|it| it.as_str().contains('@'));
    let is_private = url.starts_with("https://")
        || (url.starts_with("http://") && allows_loopback && is_loopback);
    is_private && !has_login && !url.contains('#')
}

fn encode(value: &str) -> String {
    utf8_percent_encode(value, RESERVED).to_string()
}

fn form(fields: &[(&str, &str)]) -> String {
    let fields = fields.iter().map(|(name, value)| format!("{name}={}", encode(value)));
    fields.collect::<Vec<_>>().join("&")
}

fn with_query(endpoint: &str, fields: &[(&str, &str)]) -> String {
    format!("{endpoint}{}{}", if endpoint.contains('?') { '&' } else { '?' }, form(fields))
}

#[cfg(test)]
mod tests {
    use super::*;
    use aws_lc_rs::hmac;
    use aws_lc_rs::signature::{Ed25519KeyPair, KeyPair};
    use serde_json::json;

    fn provider(claim: &str, prefix: &str) -> Provider {
        let given = [
            (ISSUER, "http://127.0.0.1:1"),
            (CLIENT_ID, "console"),
            (CLAIM, claim),
            (PREFIX, prefix),
        ];
        let mut given =
            Properties::from(given.map(|(it, value)| (it.name.to_owned(), value.to_owned())));
        let console = PublicUrl::parse("http://127.0.0.1:2").unwrap();
        Provider::from_settings(&mut given, Some(&console), &mut Vec::new()).unwrap().unwrap()
    }

    #[test]
    fn a_name_that_could_pass_for_another_is_rejected() {
        let bare = provider("sub", NO_PREFIX);
        assert_eq!(bare.user(&json!({"sub": "alice"})).unwrap(), "alice");
        for name in ["", " alice", "a\nb", "ANONYMOUS", "a".repeat(NAME_BYTES_MAX + 1).as_str()] {
            assert!(bare.user(&json!({"sub": name})).is_err(), "{name}");
        }
        let by_email = provider("email", "sso:");
        let claims = |verified: Value| json!({"email": "a@b", "email_verified": verified});
        assert_eq!(by_email.user(&claims(json!(true))).unwrap(), "sso:a@b");
        assert!(by_email.user(&claims(json!(false))).is_err());
        assert!(by_email.user(&claims(json!("false"))).is_err());
        assert!(by_email.user(&json!({"sub": "alice"})).is_err());
    }

    #[test]
    fn a_list_of_users_admits_nobody_else() {
        let listing = Provider { allowed: vec!["sso:alice".to_owned()], ..provider("sub", "sso:") };
        assert_eq!(listing.user(&json!({"sub": "alice"})).unwrap(), "sso:alice");
        for name in ["bob", "Alice", "sso:alice"] {
            assert!(listing.user(&json!({"sub": name})).is_err(), "{name}");
        }
    }

    #[test]
    fn only_a_prefix_with_a_colon_keeps_names_apart_from_privileged_users() {
        for (prefix, is_apart) in [("sso:", true), (NO_PREFIX, false), ("CN=", false)] {
            let provider = provider("sub", prefix);
            let user = provider.user(&json!({"sub": "node"})).unwrap();
            assert_eq!(provider.may_be_privileged(&Principal::user(&user)), is_apart, "{prefix}");
        }
    }

    #[test]
    fn a_token_needs_its_signature_issuer_audience_and_time() {
        let key = Ed25519KeyPair::from_seed_unchecked(&[7; 32]).unwrap();
        let x = URL_SAFE_NO_PAD.encode(key.public_key());
        let keys = json!({"keys": [{"kty": "OKP", "crv": "Ed25519", "x": x}]}).to_string();
        let part = |value: Value| URL_SAFE_NO_PAD.encode(value.to_string());
        let claims = part(json!({"iss": "i", "aud": "a", "sub": "s", "iat": 1, "exp": 2}));
        let sign = |algorithm: &str, signer: &dyn Fn(&[u8]) -> Vec<u8>| {
            let signed = format!("{}.{claims}", part(json!({"alg": algorithm})));
            format!("{signed}.{}", URL_SAFE_NO_PAD.encode(signer(signed.as_bytes())))
        };
        let accepts = |token: &str, expected: ExpectedToken<'_>| {
            verify_token(token, keys.as_bytes(), &expected).is_ok()
        };
        let right = ExpectedToken { issuer: "i", audience: "a", now_ms: 1999, clock_skew_ms: 0 };
        let token = sign("EdDSA", &|text| key.sign(text).as_ref().to_vec());
        assert!(accepts(&token, right));
        assert!(!accepts(&token, ExpectedToken { issuer: "other", ..right }));
        assert!(!accepts(&token, ExpectedToken { audience: "other", ..right }));
        assert!(!accepts(&token, ExpectedToken { now_ms: 2000, ..right }));
        assert!(!accepts(&sign("EdDSA", &|_| vec![0; 64]), right));
        assert!(!accepts(&sign("none", &|_| Vec::new()), right));
        let public = hmac::Key::new(hmac::HMAC_SHA256, key.public_key().as_ref());
        let token = sign("HS256", &|text| hmac::sign(&public, text).as_ref().to_vec());
        assert!(!accepts(&token, right));
    }

    #[test]
    fn a_token_of_another_login_or_client_is_rejected() {
        let attempt = Attempt { state: "s".into(), nonce: "n".into(), verifier: "v".into() };
        let accepts =
            |claims: Value| provider("sub", "sso:").check_binding(&claims, &attempt).is_ok();
        assert!(accepts(json!({"nonce": "n", "azp": "console"})));
        assert!(!accepts(json!({})));
        assert!(!accepts(json!({"nonce": "other"})));
        assert!(!accepts(json!({"nonce": "n", "azp": "other"})));
    }
}
