//! Requests to a node's port for operators, its `metrics.listener`.

use crate::exit::Failure;
use crate::options::Global;
use headwater_client::internal::http::Call;

/// The default of `metrics.listener`.
pub const DEFAULT_ADDRESS: &str = "127.0.0.1:9404";

/// Bytes of an answer that are read: it is a line or two.
const ANSWER_BYTES_MAX: usize = 64 * 1024;

/// Sends one request, and gives the text of the answer. The URL of `call` is a path. An address that begins with
/// `https://` gets the command's `ssl.*` settings.
///
/// # Errors
/// The node has refused, or has not answered in time.
pub async fn ask(address: &str, call: Call<'_>, global: &Global) -> Result<String, Failure> {
    let scheme = if address.contains("://") { "" } else { "http://" };
    let url = format!("{scheme}{}{}", address.trim_end_matches('/'), call.url);
    let tls = Some(&global.client.security);
    let call =
        Call { url: &url, tls, timeout: global.timeout, bytes_max: ANSWER_BYTES_MAX, ..call };
    let answer = call.send().await.map_err(|error| {
        let remedy = match error.kind() {
            std::io::ErrorKind::InvalidData => "use a name that the port's certificate has, and give its CA certificate: -X security.protocol=SSL -X ssl.ca.location=FILE",
            _ => "run it on the node's machine, and name the node's `metrics.listener` with --metrics; a port with TLS needs https://",
        };
        Failure::unreachable(format!("no answer from {address}: {error}")).with_remedy(remedy)
    })?;
    match (answer.status, String::from_utf8_lossy(&answer.body).trim()) {
        (200, text) => Ok(text.to_owned()),
        (status, "") => Err(Failure::failed(format!("{address} answers {status}"))),
        (401, text) => {
            Err(Failure::failed(text).with_remedy("give the node's token with --token-file"))
        }
        (_, text) => Err(Failure::failed(text)),
    }
}
