//! From the global options to a client, and a runtime to use it in.

use crate::exit::{Failure, Failures};
use crate::options::Global;
use headwater_client::{AdminClient, Client, ClientConfig, ConnectionConfig, parse_bootstrap};
use headwater_protocol::wire::Str;
use std::future::Future;
use std::time::Duration;

/// Attempts to reach a broker: more seconds than a cluster takes to find a broker
/// dead and to elect another leader.
const ATTEMPTS_MAX: u32 = 16;

/// How long one address may take to answer at most.
const CONNECT_TIMEOUT_MAX: Duration = Duration::from_secs(10);

/// Runs a command that administers a cluster.
///
/// # Errors
/// Whatever the command says, and a wrong bootstrap server.
pub fn with_admin<F>(
    global: &Global,
    command: impl FnOnce(AdminClient) -> F,
) -> Result<(), Failures>
where
    F: Future<Output = Result<(), Failures>>,
{
    let attempts_max = global.client.attempts_max().unwrap_or(ATTEMPTS_MAX);
    run(global, attempts_max, |client| command(AdminClient::on(client)))
}

/// Runs a command that talks to a cluster in any way.
///
/// # Errors
/// Whatever the command says, and a wrong bootstrap server.
pub fn with_client<F>(global: &Global, command: impl FnOnce(Client) -> F) -> Result<(), Failures>
where
    F: Future<Output = Result<(), Failures>>,
{
    // `retries` in the file is a setting of producers and admin clients. Consumers have none.
    run(global, ATTEMPTS_MAX, command)
}

fn run<F>(
    global: &Global,
    attempts_max: u32,
    command: impl FnOnce(Client) -> F,
) -> Result<(), Failures>
where
    F: Future<Output = Result<(), Failures>>,
{
    let bootstrap = parse_bootstrap(&global.bootstrap_server)
        .map_err(|error| Failure::usage(format!("--bootstrap-server: {error}")))?;
    // A name may stand for several addresses, and the first may swallow every packet.
    let connect_timeout = (global.timeout / 3).min(CONNECT_TIMEOUT_MAX);
    // A frozen broker accepts connections and says nothing. It must leave time for the next bootstrap server.
    let first_answer = if bootstrap.len() > 1 { connect_timeout } else { global.timeout };
    let mut config = ClientConfig {
        connection: ConnectionConfig {
            client_id: Some(Str::from_static("headwater-cli")),
            software_name: Str::from_static("headwater-cli"),
            negotiation_timeout_ms: u64::try_from(first_answer.as_millis()).unwrap_or(u64::MAX),
            ..Default::default()
        },
        connect_timeout,
        request_timeout: global.timeout,
        call_timeout: global.timeout,
        attempts_max,
        // A person waits: an address where nobody listens is reported at once.
        bootstrap_attempts_max: 1,
        ..ClientConfig::new(bootstrap)
    };
    global.client.apply(&mut config);
    block_on(async { command(Client::with_security(config, global.client.security.clone())).await })
        .map_err(|failures| with_token_remedy(failures, global))
}

/// A broker refuses an expired delegation token in the same words as a wrong password.
fn with_token_remedy(mut failures: Failures, global: &Global) -> Failures {
    const REMEDY: &str = "the delegation token may have expired; its owner can check that with `headwater token list`, \
                          and get a new one with `headwater token create`";
    if let Failures::Each(each) = &mut failures
        && crate::login::is_delegated(&global.client)
    {
        for failure in each.iter_mut().filter(|it| it.to_string().contains("invalid credentials")) {
            *failure = failure.clone().with_remedy(REMEDY);
        }
    }
    failures
}

/// Runs a command in a runtime of its own.
///
/// # Errors
/// Whatever the command says.
pub fn block_on(command: impl Future<Output = Result<(), Failures>>) -> Result<(), Failures> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .map_err(|error| Failure::failed(format!("cannot start: {error}")))?;
    let outcome = runtime.block_on(command);
    // A name that is still being resolved must not keep the program.
    runtime.shutdown_background();
    outcome
}
