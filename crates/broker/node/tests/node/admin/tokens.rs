//! Tests delegation tokens: their expiry, the permissions to describe and change them, and logging in with a token.

use crate::admin::logins::{MODULE, SCRAM, connection, expire_after, log_in, reconnect, review};
use crate::admin::{code, text};
use crate::support::{Broker, Options};
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use headwater_metadata::command::Command;
use headwater_protocol::messages::create_delegation_token::{
    CreatableRenewers, CreateDelegationTokenRequest, CreateDelegationTokenResponse as Token,
};
use headwater_protocol::messages::describe_delegation_token::DescribeDelegationTokenRequest;
use headwater_protocol::messages::expire_delegation_token::ExpireDelegationTokenRequest;
use headwater_protocol::messages::renew_delegation_token::RenewDelegationTokenRequest;
use headwater_security::acl::{Acl, Fields, Operation, PatternType, Permission, ResourceType};
use headwater_security::jaas;
use headwater_security::sasl::{Credentials, SessionEnd};
use headwater_types::ErrorCode;

fn start() -> Broker {
    let settings = vec![
        ("delegation.token.secret.key", "key"),
        ("delegation.token.expiry.time.ms", "1000"),
        ("delegation.token.max.lifetime.ms", "1500"),
        ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer"),
    ];
    Broker::start_with(Options { settings, ..Options::default() })
}

/// Sets the connection's principal, as a client certificate would.
fn set_principal<'b>(broker: &'b mut Broker, user: &str) -> &'b mut Broker {
    connection(broker).context.principal = format!("User:{user}").into();
    broker
}

fn allow(
    broker: &mut Broker,
    principal: &str,
    operation: Operation,
    kind: ResourceType,
    name: &str,
) {
    let (resource_type, operation) = (kind.code(), operation.code());
    let (pattern, permission) = (PatternType::Literal.code(), Permission::Allow.code());
    let acl = Acl::from_fields(Fields {
        resource_type,
        name,
        pattern,
        principal,
        host: "*",
        operation,
        permission,
    });
    broker.command(Command::CreateAcls(vec![acl.expect("an ACL")]));
}

/// Creates a delegation token that alice owns and bob may renew.
fn create(broker: &mut Broker, renewer_type: &str) -> Token {
    let renewer = CreatableRenewers {
        principal_type: text(renewer_type),
        principal_name: text("bob"),
        ..Default::default()
    };
    let request = CreateDelegationTokenRequest {
        owner_principal_type: Some(text("User")),
        owner_principal_name: Some(text("alice")),
        renewers: vec![renewer],
        max_lifetime_ms: i64::MAX,
        ..Default::default()
    };
    broker.request(3, &request)
}

/// Renews the token, and returns the time from its issue to its expiry.
fn renew(broker: &mut Broker, token: &Token) -> Result<i64, ErrorCode> {
    let response = broker.request(
        2,
        &RenewDelegationTokenRequest { hmac: token.hmac.clone(), ..Default::default() },
    );
    match code(response.error_code) {
        ErrorCode::None => Ok(response.expiry_timestamp_ms - token.issue_timestamp_ms),
        error => Err(error),
    }
}

fn visible_tokens(broker: &mut Broker) -> usize {
    broker
        .request(1, &DescribeDelegationTokenRequest { owners: None, ..Default::default() })
        .tokens
        .len()
}

#[test]
fn a_token_is_renewed_up_to_its_lifetime_and_removed_afterwards() {
    let broker = &mut start();
    let token = create(set_principal(broker, "alice"), "User");
    assert_eq!(token.expiry_timestamp_ms - token.issue_timestamp_ms, 1_000);
    assert_eq!(
        renew(set_principal(broker, "eve"), &token),
        Err(ErrorCode::DelegationTokenOwnerMismatch)
    );
    for expected in [Ok(1_400), Ok(1_500), Ok(1_500), Err(ErrorCode::DelegationTokenExpired)] {
        broker.advance_time(400);
        assert_eq!(renew(set_principal(broker, "bob"), &token), expected);
    }
    broker.tick();
    assert_eq!(visible_tokens(broker), 0);
    assert_eq!(renew(broker, &token), Err(ErrorCode::DelegationTokenNotFound));
}

#[test]
fn the_owner_can_expire_a_token_at_once() {
    let broker = &mut start();
    let hmac =
        set_principal(broker, "alice").request(1, &CreateDelegationTokenRequest::default()).hmac;
    let request =
        ExpireDelegationTokenRequest { hmac, expiry_time_period_ms: -1, ..Default::default() };
    assert_eq!(
        code(set_principal(broker, "eve").request(2, &request).error_code),
        ErrorCode::DelegationTokenOwnerMismatch
    );
    assert_eq!(visible_tokens(set_principal(broker, "alice")), 1);
    assert_eq!(broker.request(2, &request).error_code, 0);
    assert_eq!(visible_tokens(broker), 0);
}

#[test]
fn the_tokens_of_other_users_need_permissions() {
    let broker = &mut start();
    assert_eq!(
        code(create(set_principal(broker, "spark"), "User").error_code),
        ErrorCode::DelegationTokenAuthorizationFailed
    );
    allow(broker, "User:spark", Operation::CreateTokens, ResourceType::User, "User:alice");
    assert_eq!(code(create(broker, "Group").error_code), ErrorCode::InvalidPrincipalType);
    let token = create(broker, "User");
    assert_eq!(
        (&*token.principal_name, &*token.token_requester_principal_name),
        ("alice", "spark")
    );
    allow(broker, "User:carol", Operation::DescribeTokens, ResourceType::User, "User:alice");
    allow(broker, "User:dave", Operation::Describe, ResourceType::DelegationToken, &token.token_id);
    let counts = ["alice", "bob", "spark", "carol", "dave", "eve"]
        .map(|user| visible_tokens(set_principal(broker, user)));
    assert_eq!(counts, [1, 1, 1, 1, 1, 0]);
}

fn credentials_of(token: &Token) -> Credentials {
    let password = BASE64_STANDARD.encode(&token.hmac);
    let line =
        format!("{MODULE} username='{}' password='{password}' tokenauth=true;", token.token_id);
    Credentials::from_jaas(SCRAM, &jaas::parse_line(&line).expect("a line")).expect("credentials")
}

#[test]
fn a_connection_ends_when_its_token_is_removed_or_expires() {
    for (period_ms, left_ms) in [(-1, 0), (200, 200), (1_400, 1_400)] {
        let broker = &mut start();
        let token = create(set_principal(broker, "alice"), "User");
        reconnect(broker, 0);
        assert_eq!(log_in(broker, &credentials_of(&token)), Ok(1_000));
        let id = token.token_id.to_string();
        broker.command(Command::ExpireToken { id, by: "User:alice".into(), period_ms });
        let mut end = review(broker);
        if left_ms > 0 {
            assert_eq!(end.or(expire_after(broker, left_ms - 1)), None, "{period_ms}");
            end = expire_after(broker, 1);
        }
        assert_eq!(end, Some(SessionEnd::DelegationTokenEnded), "{period_ms}");
    }
}

#[test]
fn a_token_logs_its_owner_in_and_gets_no_further_tokens() {
    let broker = &mut start();
    let token = create(set_principal(broker, "alice"), "User");
    let credentials = credentials_of(&token);
    reconnect(broker, 0);
    assert_eq!(log_in(broker, &credentials), Ok(1_000));
    assert_eq!(&*connection(broker).context.principal, "User:alice");
    assert_eq!(
        code(create(broker, "User").error_code),
        ErrorCode::DelegationTokenRequestNotAllowed
    );
    assert_eq!(renew(broker, &token), Err(ErrorCode::DelegationTokenRequestNotAllowed));
    broker.advance_time(1_000);
    assert_eq!(log_in(broker, &credentials), Err(ErrorCode::SaslAuthenticationFailed));
}

#[test]
fn tokens_need_a_secret_key() {
    let token = create(set_principal(&mut Broker::start(), "alice"), "User");
    assert_eq!(code(token.error_code), ErrorCode::DelegationTokenAuthDisabled);
}

#[test]
fn the_renewers_of_a_token_take_bounded_memory() {
    let mut broker = start();
    for (count, letters, expected) in [
        (64, 59, ErrorCode::None),
        (64, 60, ErrorCode::InvalidRequest),
        (65, 1, ErrorCode::InvalidRequest),
    ] {
        let renewer = CreatableRenewers {
            principal_type: text("User"),
            principal_name: "b".repeat(letters).into(),
            ..Default::default()
        };
        let request =
            CreateDelegationTokenRequest { renewers: vec![renewer; count], ..Default::default() };
        assert_eq!(
            code(set_principal(&mut broker, "alice").request(3, &request).error_code),
            expected
        );
    }
    assert_eq!(visible_tokens(&mut broker), 1);
}
