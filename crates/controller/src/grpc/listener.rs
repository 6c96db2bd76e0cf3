//! Accepts the connections of a controller listener. Unauthenticated callers have a separate limit, so they cannot use
//! up the members' connection slots.

use super::connection::Connection;
use super::login::refuse;
use headwater_client::Streams;
use headwater_metadata::image::Image;
use std::collections::VecDeque;
use std::io;
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, mpsc};
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};
use tonic::codegen::tokio_stream::wrappers::UnboundedReceiverStream;

/// The maximum number of connections that are still in their TLS handshake or login. At the limit, a new connection
/// closes the oldest one.
const UNAUTHENTICATED_MAX: usize = 256;

/// How long the handshake and the login may take.
const ADMISSION_TIMEOUT: Duration = Duration::from_secs(10);

/// The pause after `accept` fails, for example because the process is out of file descriptors.
const ACCEPT_BACKOFF: Duration = Duration::from_millis(50);

/// A callback that returns the newest committed metadata.
pub(crate) type Metadata = Arc<dyn Fn() -> Arc<Image> + Send + Sync>;

/// Checks whether an authenticated caller may use its connection under this metadata, and returns the reason if not. A
/// controller that has not caught up passes an empty image.
pub type PermissionCheck = Box<dyn Fn(&Image) -> Result<(), String> + Send + Sync>;

/// A handshake and login in progress. An error of the kind `InvalidData` counts as a rejection.
pub type Admission<'a> =
    Pin<Box<dyn Future<Output = io::Result<(Streams, PermissionCheck)>> + Send + 'a>>;

/// Authenticates and authorizes the connections to one controller listener.
pub trait Guard: std::fmt::Debug + Send + Sync {
    /// Authenticates the caller.
    fn admit(&self, stream: TcpStream, peer: IpAddr, image: Arc<Image>) -> Admission<'_>;
}

/// Splits a plain socket into its read and write halves.
pub fn plain(stream: TcpStream) -> Streams {
    let (reader, writer) = stream.into_split();
    Streams { reader: Box::new(reader), writer: Box::new(writer) }
}

/// Accepts connections on one controller listener, and enforces its authentication, authorization and connection limit.
pub(crate) struct Acceptor<F> {
    /// Authenticates and authorizes callers. If it is `None`, every caller may do everything.
    pub guard: Option<Arc<dyn Guard>>,
    /// The cluster metadata that is used to authenticate callers.
    pub metadata: Metadata,
    /// The metadata for authorization. It is empty until the controller has caught up.
    pub acls: Metadata,
    /// Limits the number of admitted connections. Each holds a permit, and a new connection is closed if none is free.
    pub permits: Arc<Semaphore>,
    /// Called with the kind and the detail of each rejection.
    pub on_refused: F,
}

impl<F: Fn(&'static str, &str) + Send + Sync + 'static> Acceptor<F> {
    /// Accepts connections until the runtime ends, and returns the admitted ones as a stream. Its channel needs no
    /// bound, because `permits` limits the connections.
    pub fn open(self, listener: TcpListener) -> UnboundedReceiverStream<io::Result<Connection>> {
        let (admitted, connections) = mpsc::unbounded_channel();
        tokio::spawn(Arc::new(self).accept(listener, admitted));
        connections.into()
    }

    async fn accept(
        self: Arc<Self>,
        listener: TcpListener,
        admitted: mpsc::UnboundedSender<io::Result<Connection>>,
    ) {
        let mut unauthenticated = VecDeque::<JoinHandle<_>>::new();
        loop {
            let Ok((stream, peer)) = listener.accept().await else {
                sleep(ACCEPT_BACKOFF).await;
                continue;
            };
            unauthenticated.retain(|task| !task.is_finished());
            if unauthenticated.len() >= UNAUTHENTICATED_MAX
                && let Some(oldest) = unauthenticated.pop_front()
            {
                (self.on_refused)("flood", "too many unfinished handshakes and logins");
                oldest.abort();
            }
            let (admission, admitted) =
                (Arc::clone(&self).admit(stream, peer.ip().to_canonical()), admitted.clone());
            unauthenticated
                .push_back(tokio::spawn(async move { admitted.send(Ok(admission.await?)).ok() }));
            // Yield, so that a task that can finish at once does so before it is counted against `UNAUTHENTICATED_MAX`.
            tokio::task::yield_now().await;
        }
    }

    async fn admit(self: Arc<Self>, stream: TcpStream, peer: IpAddr) -> Option<Connection> {
        stream.set_nodelay(true).ok()?;
        let Some(guard) = &self.guard else { return self.with_permit(plain(stream)) };
        let outcome =
            timeout(ADMISSION_TIMEOUT, guard.admit(stream, peer, (self.metadata)())).await;
        let (streams, rights) = match outcome.unwrap_or_else(|late| Err(late.into())) {
            Ok(admitted) => admitted,
            Err(error) => {
                // Do not count a plain disconnect as an authentication failure, because health checks open the port and
                // close it at once.
                if matches!(error.kind(), io::ErrorKind::InvalidData | io::ErrorKind::TimedOut) {
                    (self.on_refused)("authentication", &format!("{peer}: {error}"));
                }
                return None;
            }
        };
        if let Err(why) = rights(&(self.acls)()) {
            (self.on_refused)("authorization", &format!("{peer}: {why}"));
            refuse(streams, &why).await;
            return None;
        }
        let mut connection = self.with_permit(streams)?;
        connection.is_allowed = Box::new(move || rights(&(self.acls)()).is_ok());
        Some(connection)
    }

    fn with_permit(&self, streams: Streams) -> Option<Connection> {
        let permit = Arc::clone(&self.permits).try_acquire_owned();
        let permit =
            permit.inspect_err(|_| (self.on_refused)("flood", "too many connections")).ok()?;
        Some(Connection::new(streams, permit))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::net::SocketAddr;
    use std::sync::atomic::{AtomicBool, Ordering};
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tonic::codegen::tokio_stream::StreamExt;

    /// A test guard that admits any caller after reading one byte. Setting the flag revokes the caller's permission.
    #[derive(Debug, Default)]
    struct OneByte(Arc<AtomicBool>);

    impl Guard for OneByte {
        fn admit(&self, mut stream: TcpStream, _: IpAddr, _: Arc<Image>) -> Admission<'_> {
            let is_revoked = Arc::clone(&self.0);
            let permission_check: PermissionCheck = Box::new(move |_| {
                if is_revoked.load(Ordering::SeqCst) { Err("no".to_owned()) } else { Ok(()) }
            });
            Box::pin(
                async move { stream.read_u8().await.map(|_| (plain(stream), permission_check)) },
            )
        }
    }

    type Accepted = UnboundedReceiverStream<io::Result<Connection>>;

    /// Opens a listener that allows one connection at a time. Returns its address, its accepted connections and its
    /// rejections.
    async fn open(
        guard: Option<Arc<dyn Guard>>,
    ) -> (SocketAddr, Accepted, mpsc::UnboundedReceiver<&'static str>) {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (tell, refusals) = mpsc::unbounded_channel();
        let refused = move |kind, _: &str| tell.send(kind).unwrap_or_default();
        let acceptor = Acceptor {
            guard,
            metadata: Arc::new(Arc::default),
            acls: Arc::new(Arc::default),
            permits: Semaphore::new(1).into(),
            on_refused: refused,
        };
        (listener.local_addr().unwrap(), acceptor.open(listener), refusals)
    }

    async fn call(address: SocketAddr, bytes: &[u8]) -> TcpStream {
        let mut stream = TcpStream::connect(address).await.unwrap();
        stream.write_all(bytes).await.unwrap();
        stream
    }

    #[tokio::test]
    async fn a_connection_beyond_the_bound_is_refused_until_another_one_ends() {
        let (address, mut accepted, mut refusals) = open(None).await;
        let _clients = [call(address, b"").await, call(address, b"").await];
        let first = accepted.next().await.unwrap().unwrap();
        assert_eq!(refusals.recv().await, Some("flood"));
        drop(first);
        let _third = call(address, b"3").await;
        assert_eq!(accepted.next().await.unwrap().unwrap().read_u8().await.unwrap(), b'3');
    }

    #[tokio::test]
    async fn idle_handshakes_block_no_member_and_a_revoked_permission_ends_the_connection() {
        let guard = Arc::new(OneByte::default());
        let (address, mut accepted, _refusals) = open(Some(guard.clone())).await;
        let mut unauthenticated = Vec::new();
        for _ in 0..UNAUTHENTICATED_MAX {
            unauthenticated.push(call(address, b"").await);
        }
        let _member = call(address, b"123").await;
        let mut connection = accepted.next().await.unwrap().unwrap();
        assert!(unauthenticated[0].read_u8().await.is_err());
        assert_eq!(connection.read_u8().await.unwrap(), b'2');
        guard.0.store(true, Ordering::SeqCst);
        assert!(connection.read_u8().await.is_err() && connection.write_u8(0).await.is_err());
        let mut answer = Vec::new();
        call(address, b"1").await.read_to_end(&mut answer).await.unwrap();
        assert_eq!(answer, b"R\0\0\0\x02no");
    }
}
