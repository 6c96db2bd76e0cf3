//! Tests of the HTTP client against loopback servers that report which connection served each request.

use super::*;
use std::net::SocketAddr;
use std::sync::Arc;
use tokio::io::{AsyncBufReadExt, AsyncWriteExt, BufReader};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio::sync::mpsc;
use tokio_rustls::rustls::{ClientConfig, RootCertStore, crypto::aws_lc_rs};

const PATIENCE: Duration = Duration::from_secs(180);

/// An HTTP test server that handles only requests without a body. It numbers its connections from 0, and responds with
/// the number of the connection that the request came on.
struct Server {
    address: SocketAddr,
    /// Receives the request line and headers of each request, and `closed` when a client closes a connection.
    seen: mpsc::UnboundedReceiver<String>,
    _task: tokio::task::JoinSet<()>,
}

impl Server {
    /// Starts a server that answers `answers` requests per connection, and closes the connection at the next one. To
    /// the client this looks like a server restart, or an idle timeout that races with its request.
    async fn start(answers: usize) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (address, (sender, seen)) = (listener.local_addr().unwrap(), mpsc::unbounded_channel());
        let mut task = tokio::task::JoinSet::new();
        task.spawn(async move {
            for number in 0.. {
                let (stream, _) = listener.accept().await.unwrap();
                tokio::spawn(serve(stream, number, answers, sender.clone()));
            }
        });
        Self { address, seen, _task: task }
    }

    fn client(&self) -> ServiceClient {
        client(&self.address.to_string())
    }

    fn seen(&mut self) -> Vec<String> {
        std::iter::from_fn(|| self.seen.try_recv().ok()).collect()
    }

    async fn until_closed(&mut self) {
        let closed = async { while self.seen.recv().await.unwrap() != "closed" {} };
        tokio::time::timeout(PATIENCE, closed).await.unwrap();
    }
}

async fn serve(stream: TcpStream, number: u8, answers: usize, seen: mpsc::UnboundedSender<String>) {
    let mut stream = BufReader::new(stream);
    for answered in 0.. {
        let mut head = String::new();
        while stream.read_line(&mut head).await.unwrap_or(0) > 2 {}
        drop(seen.send(if head.is_empty() { "closed".to_owned() } else { head.clone() }));
        let Some(path) = head.split(' ').nth(1).filter(|_| answered < answers) else { return };
        let (status, length) = match path {
            "/moved" => ("302 X\r\nlocation: /", 1),
            "/endless" => ("200 X", 1_000),
            _ => ("200 X", 1),
        };
        let answer = format!("HTTP/1.1 {status}\r\ncontent-length: {length}\r\n\r\n{number}");
        stream.write_all(answer.as_bytes()).await.unwrap();
        if path == "/last" {
            return;
        }
    }
}

fn client(urls: &str) -> ServiceClient {
    ServiceClient::from_settings::<&str, &str>(urls, []).unwrap()
}

fn call<'a>(method: &'a str, path: &'a str) -> Call<'a> {
    Call { method, timeout: PATIENCE, ..Call::get(path) }
}

/// Sends a `GET` for each space-separated path, and returns the sequence numbers of the connections that served them.
async fn connections(client: &ServiceClient, paths: &str) -> String {
    let mut numbers = Vec::new();
    for path in paths.split(' ') {
        numbers.extend(client.send(call("GET", path)).await.unwrap().body);
    }
    String::from_utf8(numbers).unwrap()
}

#[tokio::test]
async fn clones_share_a_connection_until_the_last_one_is_dropped() {
    let mut server = Server::start(usize::MAX).await;
    let (client, other) = (server.client(), server.client());
    assert_eq!(connections(&client, "/ / /").await, "000");
    assert_eq!(connections(&client.clone(), "/").await, "0");
    assert_eq!(connections(&other, "/").await, "1");
    drop(client);
    server.until_closed().await;
}

#[tokio::test]
async fn a_connection_that_the_server_has_closed_is_replaced() {
    let server = Server::start(usize::MAX).await;
    assert_eq!(connections(&server.client(), "/ /last / /").await, "0011");
}

#[tokio::test]
async fn a_get_survives_a_restart_that_left_several_dead_connections() {
    let server = Server::start(1).await;
    let client = server.client();
    // Each call must get a new connection, so all five connection numbers must differ.
    let get = || connections(&client, "/");
    let (a, b, c) = tokio::join!(get(), get(), get());
    let numbers = [a, b, c, get().await, get().await];
    assert_eq!(std::collections::BTreeSet::from(numbers).len(), 5);
}

#[tokio::test]
async fn a_broken_connection_does_not_close_those_to_another_server() {
    let (steady, restarting) = (Server::start(usize::MAX).await, Server::start(1).await);
    let pool = super::pool::Pool::new(Default::default(), PATIENCE);
    let request = |server: &Server| {
        hyper::Request::get(format!("http://{}/", server.address)).body(Default::default()).unwrap()
    };
    let mut numbers = Vec::new();
    for server in [&steady, &restarting, &restarting, &steady] {
        let answer = call("GET", "/").read_response(pool.send(request(server))).await;
        numbers.extend(answer.unwrap().body);
    }
    assert_eq!(numbers, b"0010");
    pool.clear(request(&restarting).uri().authority());
    let answer = call("GET", "/").read_response(pool.send(request(&steady))).await;
    assert_eq!(&answer.unwrap().body[..], b"0");
}

#[tokio::test]
async fn an_idle_connection_is_closed_in_time() {
    let mut server = Server::start(usize::MAX).await;
    let client = server.client().with_idle_time(Duration::from_millis(1));
    assert_eq!(connections(&client, "/").await, "0");
    server.until_closed().await;
    assert_eq!(connections(&client.with_idle_time(Duration::MAX), "/ /").await, "11");
}

#[tokio::test]
async fn a_post_gets_a_new_connection_and_is_sent_once() {
    let mut good = Server::start(1).await;
    let alone = good.client();
    connections(&alone, "/").await;
    assert_eq!(alone.send(call("POST", "/")).await.unwrap().body, "1");

    let mut broken = Server::start(0).await;
    let both = client(&format!("u:p@{},{}", broken.address, good.address));
    let error = both.send(call("POST", "/")).await.err().unwrap();
    assert!(error.to_string().contains("connection closed"), "{error}");
    let sent = broken.seen();
    assert!(matches!(&sent[..], [head] if head.contains("authorization: Basic dTpw\r\n")));

    for _ in 0..2 {
        both.send(Call { is_repeatable: true, ..call("POST", "/") }).await.unwrap();
    }
    assert_eq!(broken.seen().len(), 1, "the second call begins with the server that has answered");
    assert!(!good.seen().concat().contains("authorization"));
}

#[test]
fn a_runtime_does_not_use_the_connections_of_one_that_is_not_running() {
    let mut builder = tokio::runtime::Builder::new_multi_thread();
    let of_server = builder.worker_threads(1).enable_all().build().unwrap();
    let server = of_server.block_on(Server::start(usize::MAX));
    let client = server.client();
    let new = || tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let (first, second) = (new(), new());
    let numbers = [&first, &second, &first].map(|it| it.block_on(connections(&client, "/")));
    assert_eq!(numbers, ["0", "1", "0"]);
    drop(first);
    assert_eq!(second.block_on(connections(&client, "/")), "1");
}

#[tokio::test]
async fn renewed_tls_settings_get_new_connections() {
    let config = || {
        let builder = ClientConfig::builder_with_provider(aws_lc_rs::default_provider().into());
        let builder = builder.with_safe_default_protocol_versions().unwrap();
        Arc::new(builder.with_root_certificates(RootCertStore::empty()).with_no_client_auth())
    };
    let (renew, current) = tokio::sync::watch::channel(config());
    let tls = Security::default().with_tls_config(move || current.borrow().clone());
    let server = Server::start(usize::MAX).await;
    let client = ServiceClient::new(ServiceUrl::parse(&server.address.to_string()).unwrap(), tls);
    assert_eq!(connections(&client, "/ /").await, "00");
    renew.send_replace(config());
    assert_eq!(connections(&client, "/ /").await, "11");
}

#[tokio::test]
async fn a_call_has_limits_and_follows_no_redirect() {
    let server = Server::start(usize::MAX).await;
    let client = server.client();
    assert_eq!(client.send(call("GET", "/moved")).await.unwrap().status, 302);
    let error = client.send(Call { bytes_max: 0, ..call("GET", "/") }).await.err().unwrap();
    assert!(error.to_string().contains("limit"), "{error}");
    let hasty = Call { timeout: Duration::from_millis(20), ..Call::get("/endless") };
    assert_eq!(client.send(hasty).await.err().unwrap().kind(), io::ErrorKind::TimedOut);

    // Bind a port without listening on it, so that connections to it are refused.
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let url = format!("http://{}", socket.local_addr().unwrap());
    let error = call("GET", &url).send().await.err().unwrap();
    assert_eq!(error.kind(), io::ErrorKind::ConnectionRefused);
}

#[tokio::test]
async fn dropping_a_streamed_answer_closes_its_connection() {
    let mut server = Server::start(usize::MAX).await;
    let client = server.client();
    let mut answer = client.open(call("POST", "/endless")).await.unwrap();
    assert_eq!(answer.next().await.unwrap().unwrap(), "0");
    drop(answer);
    server.until_closed().await;
}

#[test]
fn urls_lose_their_logins_and_keep_their_paths() {
    let server = ServiceUrl::parse(" HTTP://u:p%40@@[::1]:2/apis/v7/").unwrap();
    assert_eq!(server.login, Some(Authorization::basic("u:p@@")));
    assert_eq!(
        format!("{server:?}"),
        r#"ServiceUrl { url: "http://[::1]:2/apis/v7", login: Some([hidden]) }"#
    );
    assert_eq!(
        client("localhost:1, http://localhost,").urls(),
        ["http://localhost:1", "http://localhost"]
    );
    for (urls, store) in [
        (",", ""),
        ("ftp://localhost", ""),
        ("http://:1", ""),
        ("http://u:hunter2", ""),
        ("localhost:99999", ""),
        ("localhost/?key=hunter2", ""),
        ("http://u:hunter2@localhost", "file"),
    ] {
        let error = ServiceClient::from_settings(urls, [("ssl.ca.location", store)]).unwrap_err();
        assert!(
            error.to_string().contains("URL") && !error.to_string().contains("hunter2"),
            "{error}"
        );
    }
}

#[test]
fn a_url_names_one_address() {
    let address = |url| Target::parse(url).ok().map(|target| target.address.to_string());
    assert_eq!(address("https://localhost").unwrap(), "localhost:443");
    assert_eq!(address("http://[::1]:81/a?b=c").unwrap(), "[::1]:81");
    for url in ["", "localhost:80", "http://a:b@localhost"] {
        assert_eq!(address(url), None, "{url}");
    }
}
