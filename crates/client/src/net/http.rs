//! HTTP/1.1 calls with a timeout and a limit on the response size.
//!
//! A [`Call`] used directly opens its own connection. A [`ServiceClient`] adds a service's URLs, credentials and a
//! connection pool. No call follows a redirect or uses a proxy, so credentials reach only the host that the URL names.

mod pool;
mod service;
#[cfg(test)]
mod tests;

pub use service::{Authorization, ServiceClient, ServiceUrl};

use super::security::Security;
use super::transport::timeout_error;
use crate::calls::in_flight::BoxFuture;
use crate::core::Address;
use bytes::Bytes;
use http_body_util::{BodyExt, Full, Limited};
use hyper::Uri;
use hyper::body::Incoming;
use std::error::Error;
use std::time::Duration;
use std::{io, iter, mem};

type Request = hyper::Request<Full<Bytes>>;
type RawResponse = hyper::Response<Incoming>;
/// A request on its way. The box keeps hyper's client out of the crates that await it.
type Sending<'a> = BoxFuture<'a, io::Result<RawResponse>>;

const TIMEOUT: Duration = Duration::from_secs(10);
const RESPONSE_BYTES_MAX: usize = 1 << 20;

/// A request. It has no `Debug`, because its headers may hold a secret.
pub struct Call<'a> {
    /// The HTTP method, such as `GET`.
    pub method: &'a str,
    /// The URL, which begins with `http://` or `https://`.
    pub url: &'a str,
    /// Headers besides `Host` and `Content-Length`.
    pub headers: Vec<(&'static str, String)>,
    /// The body.
    pub body: Vec<u8>,
    /// The TLS settings for `https`. Without any, the call trusts the system's certificates.
    pub tls: Option<&'a Security>,
    /// The timeout for the whole call.
    pub timeout: Duration,
    /// The maximum size of the response body.
    pub bytes_max: usize,
    /// Whether a [`ServiceClient`] may send the request again, even if a server has already executed it.
    pub is_repeatable: bool,
}

/// A complete response.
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
            bytes_max: RESPONSE_BYTES_MAX,
            is_repeatable: false,
        }
    }

    /// A `POST` with the default limits.
    pub fn post(url: &'a str) -> Self {
        Self { method: "POST", ..Self::get(url) }
    }

    /// Sends the request on a connection of its own.
    ///
    /// # Errors
    /// The URL is malformed, or no complete response arrived within the limits. An HTTP error status is returned as
    /// `Ok`.
    pub async fn send(mut self) -> io::Result<Response> {
        let body = mem::take(&mut self.body).into();
        self.read_response(pool::send_once(self.tls, self.request(self.url, None, body)?)).await
    }

    /// Sends the request, and waits only for the response headers. The caller must apply its own limits when it reads
    /// the response body.
    ///
    /// # Errors
    /// The URL is malformed, or the response headers did not arrive in time.
    pub async fn open(mut self) -> io::Result<StreamingResponse> {
        let body = mem::take(&mut self.body).into();
        self.read_headers(pool::send_once(self.tls, self.request(self.url, None, body)?)).await
    }

    fn request(
        &self,
        url: &str,
        login: Option<&Authorization>,
        body: Bytes,
    ) -> io::Result<Request> {
        let mut request = hyper::Request::builder()
            .method(self.method)
            .uri(Target::parse(url)?.uri)
            .header("user-agent", "headwater");
        let login = login.map(|login| ("authorization", &login.0));
        for (name, value) in self.headers.iter().map(|(name, value)| (*name, value)).chain(login) {
            request = request.header(name, value);
        }
        request.body(Full::new(body)).map_err(io::Error::other)
    }

    #[inline(never)]
    fn read_response<'s>(&'s self, sent: Sending<'s>) -> BoxFuture<'s, io::Result<Response>> {
        let whole = async {
            let (head, body) = sent.await?.into_parts();
            let body = Limited::new(body, self.bytes_max).collect().await;
            let body = body.map_err(|error| with_causes(&*error))?.to_bytes();
            Ok(Response { status: head.status.as_u16(), body })
        };
        Box::pin(self.run_with_timeout(whole))
    }

    async fn read_headers(&self, sent: Sending<'_>) -> io::Result<StreamingResponse> {
        let (head, body) = self.run_with_timeout(sent).await?.into_parts();
        Ok(StreamingResponse { status: head.status.as_u16(), body })
    }

    async fn run_with_timeout<T>(
        &self,
        work: impl Future<Output = io::Result<T>>,
    ) -> io::Result<T> {
        tokio::time::timeout(self.timeout, work)
            .await
            .map_err(|_| timeout_error("no answer", self.timeout))?
    }
}

/// A response with a streaming body. When it is dropped, a task of its runtime closes the connection.
pub struct StreamingResponse {
    /// The status code.
    pub status: u16,
    body: Incoming,
}

impl StreamingResponse {
    /// The next bytes of the body, or `None` at its end.
    ///
    /// # Errors
    /// The connection broke before the end.
    pub async fn next(&mut self) -> io::Result<Option<Bytes>> {
        let frame = self.body.frame().await.transpose().map_err(|error| with_causes(&error))?;
        Ok(frame.map(|frame| frame.into_data().unwrap_or_default()))
    }
}

/// Appends an error's causes to its message, because hyper's messages omit them.
fn with_causes(error: &(dyn Error + 'static)) -> io::Error {
    let causes = iter::successors(Some(error), |&error| error.source());
    io::Error::other(causes.map(ToString::to_string).collect::<Vec<_>>().join(": "))
}

/// The parts of a URL.
pub(super) struct Target {
    pub address: Address,
    pub is_tls: bool,
    uri: Uri,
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
            let (host, name) = (uri.authority()?.as_str(), uri.host().filter(|it| !it.is_empty())?);
            let port = match host.strip_prefix(name)? {
                "" => usual_port,
                port => port.strip_prefix(':')?.parse().ok()?,
            };
            let address = Address { host: name.trim_matches(['[', ']']).to_owned(), port };
            Some(Self { address, is_tls, uri })
        };
        let expected = "a URL like https://HOST:PORT/PATH is expected, without user and password";
        parts().ok_or_else(|| io::Error::new(io::ErrorKind::InvalidInput, expected))
    }
}
