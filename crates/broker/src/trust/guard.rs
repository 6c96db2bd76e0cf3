//! Admits new connections to a controller listener: performs the TLS handshake and SASL authentication, and checks the
//! CLUSTER_ACTION permission.

use crate::clock::Clock;
use crate::shared::Shared;
use headwater_client::Streams;
use headwater_controller::grpc::{Admission, Frame, Guard, PermissionCheck, plain, refuse};
use headwater_metadata::KnownUsers;
use headwater_metadata::config::ServerConfig;
use headwater_metadata::image::Image;
use headwater_node::SaslListener;
use headwater_security::sasl::{
    Mechanism, Random, SCRAM_ITERATIONS, ScramCredential, ScramHash, Server, Session, SessionEnd,
    Step, Users, module_for,
};
use headwater_security::tls::ListenerTls;
use headwater_security::{Principal, Secret};
use parking_lot::Mutex;
use std::io::{self, ErrorKind};
use std::net::IpAddr;
use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};
use tokio::net::TcpStream;
use tokio_rustls::TlsAcceptor;

/// The first byte of a TLS handshake.
const TLS_HANDSHAKE: u8 = 0x16;

/// Builds a `Guard`, which authenticates and authorizes new connections, for each controller listener, in listener
/// order.
pub(crate) fn guards(shared: &Arc<Shared>) -> Result<Vec<Arc<dyn Guard>>, getrandom::Error> {
    let salt = random()?;
    let guards = shared.node.server().controller_listeners.iter().map(|listener| {
        let own_users = shared.logins.of(&listener.name).map(|sasl| own_users(&sasl.server, &salt));
        let (shared, listener) = (Arc::downgrade(shared), listener.name.clone());
        Arc::new(ListenerGuard { shared, listener, own_users: own_users.unwrap_or_default() }) as _
    });
    Ok(guards.collect())
}

#[derive(Debug)]
struct ListenerGuard {
    shared: Weak<Shared>,
    listener: String,
    own_users: Vec<OwnUser>,
}

/// A SCRAM user name and credential with which this node authenticates to other nodes.
type OwnUser = (ScramHash, String, ScramCredential);

impl Guard for ListenerGuard {
    fn admit(&self, stream: TcpStream, peer: IpAddr, image: Arc<Image>) -> Admission<'_> {
        Box::pin(async move {
            let shared = self.shared.upgrade().ok_or(ErrorKind::NotConnected)?;
            let sasl = shared.logins.of(&self.listener);
            let (mut streams, principal) = match shared.certificates.of(&self.listener) {
                Some(tls) => handshake(stream, &tls.get()).await?,
                None => (plain(stream), Ok(Principal::anonymous())),
            };
            let (mut ends, mut login) = (None, None);
            let principal = if let Some(sasl) = sasl {
                let users = NodeUsers {
                    own: &self.own_users,
                    known: KnownUsers::new(&image, shared.node.server()),
                };
                let now_ms = shared.clock.now().wall_ms;
                let session = match log_in(&mut streams, &sasl.server, &users, now_ms).await {
                    Ok(session) => session,
                    Err(error) => return Err(refuse_login(streams, sasl, error).await),
                };
                sasl.logins.fetch_add(1, Ordering::Relaxed);
                let lifetime_ms = session
                    .expires_ms
                    .map(|end| u64::try_from(end.saturating_sub(now_ms)).unwrap_or(0));
                Frame::Accepted
                    .write(
                        &mut streams,
                        lifetime_ms.map(u64::to_be_bytes).as_slice().as_flattened(),
                    )
                    .await?;
                ends = lifetime_ms
                    .and_then(|ms| Instant::now().checked_add(Duration::from_millis(ms)));
                let principal = session.principal.clone();
                login = Some(NodeLogin {
                    server: Arc::clone(&sasl.server),
                    own_users: self.own_users.clone(),
                    clock: shared.clock.clone(),
                    session: Mutex::new(session),
                });
                principal
            } else {
                match principal {
                    Ok(principal) => principal,
                    Err(error) => {
                        refuse(streams, "no rule of ssl.principal.mapping.rules fits").await;
                        return Err(error);
                    }
                }
            };
            let node = Arc::clone(&shared.node);
            let rights: PermissionCheck = Box::new(move |image| {
                if let Some(login) = &login {
                    login.review(image, node.server()).map_err(|end| end.to_string())?;
                }
                if ends.is_some_and(|end| Instant::now() >= end) {
                    Err("the session has expired".to_owned())
                } else if node.allows_member(principal.as_str(), peer, image) {
                    Ok(())
                } else {
                    Err(format!(
                        "{principal} lacks CLUSTER_ACTION; the principals of nodes belong in super.users"
                    ))
                }
            });
            Ok((streams, rights))
        })
    }
}

/// The SASL login of an admitted connection.
struct NodeLogin {
    server: Arc<Server>,
    own_users: Vec<OwnUser>,
    clock: Clock,
    session: Mutex<Session>,
}

impl NodeLogin {
    fn review(&self, image: &Image, config: &ServerConfig) -> Result<(), SessionEnd> {
        // A controller that has not caught up passes an empty image, in which every user would look deleted.
        if image.cluster_id().is_none() {
            return Ok(());
        }
        let users = NodeUsers { own: &self.own_users, known: KnownUsers::new(image, config) };
        self.server.review(&mut self.session.lock(), &users, self.clock.now().wall_ms)
    }
}

/// Completes the TLS handshake. Also returns the certificate's principal, which applies only without a SASL login.
async fn handshake(
    stream: TcpStream,
    tls: &ListenerTls,
) -> io::Result<(Streams, io::Result<Principal>)> {
    let mut first = [TLS_HANDSHAKE];
    stream.peek(&mut first).await?;
    if first != [TLS_HANDSHAKE] {
        refuse(plain(stream), "the listener demands TLS").await;
        return Err(refusal("the caller does not use TLS"));
    }
    let stream = match TlsAcceptor::from(tls.server_config()).accept(stream).into_fallible().await {
        Ok(stream) => stream,
        Err((error, stream)) => {
            // Call `refuse` only to delay the close, so that a TCP reset does not overtake the TLS alert. The message
            // is empty because the peer reads nothing after the alert.
            refuse(plain(stream), "").await;
            return Err(error);
        }
    };
    let principal = tls.principal(stream.get_ref().1.peer_certificates()).map_err(refusal);
    let (reader, writer) = tokio::io::split(stream);
    Ok((Streams { reader: Box::new(reader), writer: Box::new(writer) }, principal))
}

async fn log_in(
    streams: &mut Streams,
    server: &Server,
    users: &NodeUsers<'_>,
    now_ms: i64,
) -> io::Result<Session> {
    let mechanism = Frame::Mechanism.read(streams).await?;
    let login =
        server.begin(mechanism.expose_text().unwrap_or_default(), random().map_err(refusal)?);
    let mut login = login.ok_or_else(|| refusal("the caller's mechanism is not enabled"))?;
    Frame::Message.write(streams, &[]).await?;
    loop {
        let message = Frame::Message.read(streams).await?;
        let step = server.step(&mut login, message.expose(), users, now_ms).map_err(refusal)?;
        login.coming_refusal().map_or(Ok(()), |why| Err(refusal(why)))?;
        match step {
            Step::Challenge(response) => Frame::Message.write(streams, &response).await?,
            Step::Done(response, session) => {
                return Frame::Message.write(streams, &response).await.map(|()| session);
            }
        }
    }
}

/// Rejects a failed login. Every failure gets the same message, so that the peer cannot learn which users exist.
async fn refuse_login(streams: Streams, sasl: &SaslListener, error: io::Error) -> io::Error {
    if error.kind() == ErrorKind::InvalidData {
        sasl.failed_logins.fetch_add(1, Ordering::Relaxed);
        let settings = sasl.server.settings();
        tokio::time::sleep(settings.failure_delay()).await;
        let names: Vec<_> = settings.mechanisms().into_iter().map(Mechanism::name).collect();
        refuse(streams, &format!("the listener demands a valid login by {}", names.join(" or ")))
            .await;
    }
    error
}

fn refusal(why: impl ToString) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, why.to_string())
}

fn random() -> Result<Random, getrandom::Error> {
    let mut random = Random::default();
    getrandom::fill(&mut random).map(|()| random)
}

fn own_users(server: &Server, salt: &[u8]) -> Vec<OwnUser> {
    let own = |hash| {
        let mechanism = Mechanism::Scram(hash);
        let module = module_for(mechanism, server.settings().modules(mechanism)).ok()?;
        let password = module.option("password").filter(|password| !password.is_empty())?;
        let credential = ScramCredential::from_password(
            hash,
            password.as_bytes(),
            salt,
            *SCRAM_ITERATIONS.start(),
        );
        Some((hash, module.option("username")?.to_owned(), credential))
    };
    ScramHash::ALL.into_iter().filter_map(own).collect()
}

/// The users that may log in to a controller listener. The node's own credentials take precedence over the metadata,
/// because a controller with empty or stale metadata must admit the leader that updates it. Nodes cannot use delegation
/// tokens.
struct NodeUsers<'a> {
    own: &'a [OwnUser],
    known: KnownUsers<'a>,
}

impl Users for NodeUsers<'_> {
    fn scram(&self, hash: ScramHash, user: &str) -> Option<ScramCredential> {
        let own = self.own.iter().find(|own| own.0 == hash && own.1 == user);
        own.map(|own| own.2.clone()).or_else(|| self.known.scram(hash, user))
    }

    fn decoy_model(&self, hash: ScramHash) -> Option<ScramCredential> {
        let own = self.own.iter().find(|own| own.0 == hash);
        own.map(|own| own.2.clone()).or_else(|| self.known.decoy_model(hash))
    }

    fn decoy_key(&self) -> Secret {
        self.known.decoy_key()
    }
}
