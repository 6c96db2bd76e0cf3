//! One HTTP/1.1 call with a limit on its time and on the size of its answer.
//!
//! It follows no redirect and uses no proxy, so credentials reach only the host that the URL names.

use super::security::Security;
use super::transport::{Streams, TcpTransport, Transport, late};
use crate::core::Address;
use bytes::Bytes;
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Incoming;
use hyper::client::conn::http1::SendRequest;
use hyper::{Request, Uri};
use hyper_util::rt::TokioIo;
use std::convert::Infallible;
use std::io;
use std::pin::Pin;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(10);
const ANSWER_BYTES_MAX: usize = 1 << 20;

/// A request. It has no `Debug`, because its headers may hold a secret.
pub struct Call<'a> {
    /// `GET` or `POST`.
    pub method: &'a str,
    /// It begins with `http://` or `https://`.
    pub url: &'a str,
    /// Headers besides `Host` and `Content-Length`.
    pub headers: Vec<(&'static str, String)>,
    /// The body.
    pub body: Vec<u8>,
    /// Its TLS settings serve `https`. Without any the call trusts the system's certificates.
    pub tls: Option<&'a Security>,
    /// The time for the whole call.
    pub timeout: Duration,
    /// The longest body of an answer.
    pub bytes_max: usize,
}

/// A whole answer.
pub struct Response {
    /// The status code.
    pub status: u16,
    /// The body.
    pub body: Bytes,
}

impl<'a> Call<'a> {
    /// A `GET` with the default limits.
    pub fn get(url: &'a str) -> Self {
        Self {
            method: "GET",
            url,
            headers: Vec::new(),
            body: Vec::new(),
            tls: None,
            timeout: TIMEOUT,
            bytes_max: ANSWER_BYTES_MAX,
        }
    }

    /// A `POST` with the default limits.
    pub fn post(url: &'a str) -> Self {
        Self { method: "POST", ..Self::get(url) }
    }

    /// Sends the request on a connection of its own.
    ///
    /// # Errors
    /// The URL is malformed, or no whole answer came within the limits. No status code is an error.
    pub async fn send(self) -> io::Result<Response> {
        self.send_on(&mut None).await
    }

    /// Sends the request on the connection in `kept`, which must lead to the URL's server, or else on a new one.
    /// After a whole answer, `kept` has the connection for the next call.
    ///
    /// # Errors
    /// As for [`send`](Self::send). The server may also have closed the kept connection.
    pub async fn send_on(self, kept: &mut Option<KeptConnection>) -> io::Result<Response> {
        let (timeout, bytes_max) = (self.timeout, self.bytes_max);
        let whole = async {
            let Streamed { status, body, mut connection } = self.exchange(kept.take()).await?;
            let body = carry(&mut connection.carrier, Limited::new(body, bytes_max).collect());
            let body = body.await.map_err(io::Error::other)?.to_bytes();
            *kept = Some(connection);
            Ok(Response { status, body })
        };
        tokio::time::timeout(timeout, whole).await.map_err(|_| late("no answer", timeout))?
    }

    /// Sends the request, and waits only for the head of the answer. The caller bounds the body.
    ///
    /// # Errors
    /// The URL is malformed, or no head came in time.
    pub async fn open(self) -> io::Result<Streamed> {
        let timeout = self.timeout;
        tokio::time::timeout(timeout, self.exchange(None))
            .await
            .map_err(|_| late("no answer", timeout))?
    }

    async fn exchange(self, mut kept: Option<KeptConnection>) -> io::Result<Streamed> {
        let Target { address, is_tls, host, path } = Target::parse(self.url)?;
        let mut request = Request::builder()
            .method(self.method)
            .uri(path)
            .header("host", host)
            .header("user-agent", "headwater");
        for (name, value) in self.headers {
            request = request.header(name, value);
        }
        let request = request.body(Full::new(Bytes::from(self.body))).map_err(io::Error::other)?;
        if let Some(KeptConnection { sender, carrier }) = &mut kept
            && carry(carrier, sender.ready()).await.is_err()
        {
            kept = None;
        }
        let mut connection = match kept {
            Some(connection) => connection,
            None => {
                let mut streams = TcpTransport.connect(&address, self.timeout).await?;
                if is_tls {
                    streams = Security::https(self.tls)?.handshake(streams, &address).await?;
                }
                KeptConnection::new(streams).await?
            }
        };
        let answer = carry(&mut connection.carrier, connection.sender.send_request(request)).await;
        let (head, body) = answer.map_err(with_cause)?.into_parts();
        Ok(Streamed { status: head.status.as_u16(), body, connection })
    }
}

/// A connection between two calls. Dropping it closes it.
pub struct KeptConnection {
    sender: SendRequest<Full<Bytes>>,
    carrier: Carrier,
}

impl KeptConnection {
    async fn new(Streams { reader, writer }: Streams) -> io::Result<Self> {
        let stream = TokioIo::new(tokio::io::join(reader, writer));
        let (sender, connection) =
            hyper::client::conn::http1::handshake(stream).await.map_err(with_cause)?;
        // The connection gives its errors to the request. One behind a whole answer does not count.
        let carrier: Carrier = Box::pin(async {
            drop(connection.await);
            std::future::pending().await
        });
        Ok(Self { sender, carrier })
    }
}

/// An answer whose body still arrives. Dropping it closes the connection.
pub struct Streamed {
    /// The status code.
    pub status: u16,
    body: Incoming,
    connection: KeptConnection,
}

impl Streamed {
    /// The next bytes of the body, or `None` at its end.
    ///
    /// # Errors
    /// The connection broke before the end.
    pub async fn next(&mut self) -> io::Result<Option<Bytes>> {
        let frame = carry(&mut self.connection.carrier, self.body.frame()).await;
        let frame = frame.transpose().map_err(with_cause)?;
        Ok(frame.map(|frame| frame.into_data().unwrap_or_default()))
    }
}

/// Reads and writes a connection while it is polled.
type Carrier = Pin<Box<dyn Future<Output = Infallible> + Send>>;

async fn carry<T>(connection: &mut Carrier, work: impl Future<Output = T>) -> T {
    tokio::select! {
        biased;
        done = work => done,
        never = connection => match never {},
    }
}

/// The text of hyper's error leaves its cause out.
fn with_cause(error: hyper::Error) -> io::Error {
    match std::error::Error::source(&error) {
        Some(cause) => io::Error::other(format!("{error}: {cause}")),
        None => io::Error::other(error),
    }
}

/// The parts of a URL.
pub(super) struct Target {
    pub address: Address,
    pub is_tls: bool,
    host: String,
    path: String,
}

impl Target {
    pub fn parse(url: &str) -> io::Result<Self> {
        let parts = || {
            let uri: Uri = url.parse().ok()?;
            let (is_tls, usual_port) = match uri.scheme_str()? {
                "http" => (false, 80),
                "https" => (true, 443),
                _ => return None,
            };
            let (host, name) = (uri.authority()?.as_str(), uri.host()?);
            let port = match host.strip_prefix(name)? {
                "" => usual_port,
                port => port.strip_prefix(':')?.parse().ok()?,
            };
            let address = Address { host: name.trim_matches(['[', ']']).to_owned(), port };
            Some(Self {
                address,
                is_tls,
                host: host.to_owned(),
                path: uri.path_and_query()?.to_string(),
            })
        };
        let expected = "a URL like https://HOST:PORT/PATH is expected, without user and password";
        parts().ok_or_else(|| io::Error::new(io::ErrorKind::InvalidInput, expected))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_names_one_address() {
        let parts = |url| Target::parse(url).ok().map(|to| format!("{} {}", to.address, to.path));
        assert_eq!(parts("https://localhost").unwrap(), "localhost:443 /");
        assert_eq!(parts("http://[::1]:81/a?b=c").unwrap(), "[::1]:81 /a?b=c");
        for url in [
            "",
            "localhost:80",
            "ftp://localhost",
            "http://localhost:99999",
            "http://a:b@localhost",
        ] {
            assert_eq!(parts(url), None, "{url}");
        }
    }
}
