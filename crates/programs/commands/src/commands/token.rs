//! `headwater token`: delegation tokens (KIP-48).
//!
//! A token's HMAC is a password. Only `create` prints it, and no command takes it as an argument: the broker gives it
//! to every principal that may renew or expire the token.

use crate::connect::with_admin;
use crate::exit::{Failure, Failures};
use crate::options::{Format, Global};
use crate::output::{Table, joined, print, printable};
use crate::time::{before_now_ms, parse_span_ms};
use base64::Engine as _;
use clap::{Args, Subcommand};
use headwater_client::admin::{DelegationToken, NewDelegationToken, Principal};
use headwater_client::{AdminClient, AdminError};
use headwater_types::ErrorCode;
use serde::Serialize;
use std::time::Duration;

/// The commands for delegation tokens.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Create a token, and print its secret once
    Create(Create),
    /// List the tokens that you may see, without their secrets
    List,
    /// Extend a token's validity, up to its maximum lifetime
    Renew {
        /// The token's id
        id: String,
        /// Keep it valid for this long from now, e.g. 12h [default and limit: delegation.token.expiry.time.ms]
        #[arg(long = "for", value_name = "TIME", value_parser = parse_period)]
        period: Option<Duration>,
    },
    /// Revoke a token, at once or after a delay
    Expire {
        /// The token's id
        id: String,
        /// Keep it valid for at most this long, e.g. 10m
        #[arg(long, value_name = "TIME", value_parser = parse_period)]
        after: Option<Duration>,
    },
}

/// Creates a token.
#[derive(Debug, Args)]
pub struct Create {
    /// The user whose permissions the token has, e.g. User:alice [default: you]
    #[arg(long, value_name = "PRINCIPAL", value_parser = parse_user)]
    owner: Option<Principal>,
    /// A further user that may renew and expire the token; may be repeated
    #[arg(long, value_name = "PRINCIPAL", value_parser = parse_user)]
    renewer: Vec<Principal>,
    /// No renewal extends the token beyond this, e.g. 2d [default and limit: delegation.token.max.lifetime.ms]
    #[arg(long, value_name = "TIME", value_parser = parse_period)]
    max_lifetime: Option<Duration>,
}

/// A token without its secret.
#[derive(Serialize)]
struct Row {
    id: String,
    owner: String,
    requester: Option<String>,
    renewers: Vec<String>,
    issued_ms: i64,
    expires_ms: i64,
    max_expires_ms: i64,
}

#[derive(Serialize)]
struct Created {
    #[serde(flatten)]
    token: Row,
    hmac: String,
    jaas_config: String,
}

#[derive(Serialize)]
struct Listed {
    tokens: Vec<Row>,
}

impl Command {
    pub fn run(self, global: &Global) -> Result<(), Failures> {
        let format = global.output;
        with_admin(global, |admin| async move {
            let (mut token, expiry) = match self {
                Self::Create(command) => return command.run(&admin, format).await,
                Self::List => return list(&admin, format).await,
                Self::Renew { id, period } => {
                    let token = find(&admin, &id).await?;
                    let expiry = admin.renew_delegation_token(&token.hmac, period).await;
                    (token, expiry)
                }
                Self::Expire { id, after } => {
                    let token = find(&admin, &id).await?;
                    let after = after.and_then(|after| without_extension(&token, after));
                    let expiry = admin.expire_delegation_token(&token.hmac, after).await;
                    (token, expiry)
                }
            };
            token.expires_ms = expiry.map_err(failure)?;
            print(format, &Row::from(&token), |row, out| table([row]).write(out))
        })
    }
}

impl Create {
    async fn run(self, admin: &AdminClient, format: Format) -> Result<(), Failures> {
        let mut new = NewDelegationToken::default();
        (new.owner, new.renewers, new.lifetime_max) = (self.owner, self.renewer, self.max_lifetime);
        let token = admin.create_delegation_token(new).await.map_err(failure)?;
        let created = Created {
            token: Row::from(&token),
            hmac: base64::prelude::BASE64_STANDARD.encode(token.hmac.expose()),
            jaas_config: token.jaas_config(),
        };
        print(format, &created, |created, out| {
            table([&created.token]).write(out)?;
            writeln!(out, "\nA client logs in with a SCRAM mechanism and this secret setting:")?;
            writeln!(out, "sasl.jaas.config={}", printable(&created.jaas_config))
        })
    }
}

async fn list(admin: &AdminClient, format: Format) -> Result<(), Failures> {
    let mut tokens: Vec<Row> =
        admin.describe_delegation_tokens().await?.iter().map(Row::from).collect();
    tokens.sort_by_key(|token| token.issued_ms);
    print(format, &Listed { tokens }, |listed, out| table(&listed.tokens).write(out))
}

/// The error does not repeat `id`, because users of Kafka's tool may pass the HMAC instead.
async fn find(admin: &AdminClient, id: &str) -> Result<DelegationToken, Failure> {
    let tokens = admin.describe_delegation_tokens().await?;
    tokens.into_iter().find(|token| token.id == id).ok_or_else(|| {
        Failure::failed("no token has this id, or you may not see it")
            .with_remedy("`headwater token list` shows the ids")
    })
}

/// Shortens a delay to the token's remaining time, because a broker would extend the token. `None` if it has expired.
fn without_extension(token: &DelegationToken, after: Duration) -> Option<Duration> {
    let left_ms = u64::try_from(token.expires_ms.saturating_sub(before_now_ms(0))).ok()?;
    Some(after.min(Duration::from_millis(left_ms)))
}

fn failure(error: AdminError) -> Failure {
    let remedy = match error.error_code() {
        Some(ErrorCode::DelegationTokenOwnerMismatch) => {
            Some("log in as the token's owner, or as one of its renewers")
        }
        Some(ErrorCode::DelegationTokenExpired) => Some("`headwater token create` makes a new one"),
        Some(ErrorCode::DelegationTokenAuthorizationFailed) => {
            Some("a token for another user needs the permission CREATE_TOKENS on that user")
        }
        Some(ErrorCode::InvalidRequest) => Some("name fewer renewers, or shorter ones"),
        _ => None,
    };
    Failure::from(error).with_better_remedy(remedy.map(str::to_owned))
}

impl From<&DelegationToken> for Row {
    fn from(token: &DelegationToken) -> Self {
        Self {
            id: token.id.clone(),
            owner: token.owner.to_string(),
            requester: token.requester.as_ref().map(Principal::to_string),
            renewers: token.renewers.iter().map(Principal::to_string).collect(),
            issued_ms: token.issued_ms,
            expires_ms: token.expires_ms,
            max_expires_ms: token.expires_ms_max,
        }
    }
}

fn table<'a>(rows: impl IntoIterator<Item = &'a Row>) -> Table {
    let utc = |ms: i64| {
        jiff::Timestamp::from_second(ms / 1000).map_or_else(|_| ms.to_string(), |it| it.to_string())
    };
    let mut table = Table::new(["ID", "OWNER", "RENEWERS", "EXPIRES", "RENEWABLE-UNTIL"]);
    for row in rows {
        table.row([
            row.id.clone(),
            row.owner.clone(),
            joined(&row.renewers),
            utc(row.expires_ms),
            utc(row.max_expires_ms),
        ]);
    }
    table
}

fn parse_period(text: &str) -> Result<Duration, String> {
    parse_span_ms(text).map(Duration::from_millis)
}

/// An empty name is refused, because a broker would take the caller as the owner.
fn parse_user(text: &str) -> Result<Principal, &'static str> {
    let user = Principal::parse(text).filter(|it| it.kind() == "User" && !it.name().is_empty());
    user.ok_or("must be User:NAME")
}
