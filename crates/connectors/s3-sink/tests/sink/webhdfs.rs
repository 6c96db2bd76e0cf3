//! A NameNode and a DataNode in memory, on one port. It serves one request at a time.

use crate::proxy::{read_body, read_through};
use headwater_connector::{Json, json};
use headwater_security::issue::Issued;
use parking_lot::Mutex;
use percent_encoding::percent_decode_str;
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio::io::{AsyncWriteExt, BufReader, copy_bidirectional};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::rustls::ServerConfig;
use tokio_rustls::rustls::crypto::aws_lc_rs::default_provider;
use tokio_rustls::rustls::pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject};

/// The first part of the path of a request to the DataNode.
const DATA_NODE: &str = "/data";

pub enum Fate {
    Pass,
    /// The server never sees the request.
    Drop,
    /// The server acts, and the client gets no answer.
    DropAnswer,
    /// The server answers with this status, exception and message.
    Throw(u16, &'static str, &'static str),
}

#[derive(Default)]
struct Node {
    /// A directory has none.
    bytes: Option<Vec<u8>>,
    attributes: Vec<Json>,
    /// Whether it is erasure-coded. A directory without a policy has that of its parent.
    is_coded: Option<bool>,
}

type Nodes = BTreeMap<String, Node>;

/// Several servers may share it. They stop when it is dropped.
#[derive(Default)]
pub struct FileSystem {
    nodes: Arc<Mutex<Nodes>>,
    servers: Mutex<JoinSet<()>>,
    /// The URL that NameNodes give for the DataNode, instead of their own.
    pub data_node: Arc<Mutex<Option<String>>>,
}

impl FileSystem {
    /// Starts a server, and returns its port. `fate` gets the number of a request from 0, and its target.
    pub async fn serve(&self, mut fate: impl FnMut(usize, &str) -> Fate + Send + 'static) -> u16 {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let (port, nodes) = (listener.local_addr().unwrap().port(), Arc::clone(&self.nodes));
        let data_node = Arc::clone(&self.data_node);
        self.servers.lock().spawn(async move {
            let mut count = 0;
            while let Ok((client, _)) = listener.accept().await {
                let mut client = BufReader::new(client);
                let Some((target, body)) = read(&mut client).await else { continue };
                count += 1;
                let url = data_node.lock().clone();
                let url = url.unwrap_or_else(|| format!("http://127.0.0.1:{port}"));
                let (status, body) = match fate(count - 1, &target) {
                    Fate::Pass => act(&mut nodes.lock(), &url, &target, body),
                    Fate::Drop => continue,
                    Fate::DropAnswer => {
                        act(&mut nodes.lock(), &url, &target, body);
                        continue;
                    }
                    Fate::Throw(status, name, message) => exception(status, name, message),
                };
                let head = format!("connection: close\r\ncontent-length: {}", body.len());
                let head = format!("HTTP/1.1 {status} X\r\n{head}\r\n\r\n").into_bytes();
                _ = client.write_all(&[head, body].concat()).await;
            }
        });
        port
    }

    /// Puts TLS in front of the server at `plain`, and returns the new port.
    pub async fn serve_tls(&self, plain: u16, issued: &Issued) -> u16 {
        let chain = vec![CertificateDer::from_pem_slice(issued.certificate().as_bytes()).unwrap()];
        let key = PrivateKeyDer::from_pem_slice(issued.key().as_bytes()).unwrap();
        let config = ServerConfig::builder_with_provider(Arc::new(default_provider()));
        let config = config.with_safe_default_protocol_versions().unwrap().with_no_client_auth();
        let acceptor = TlsAcceptor::from(Arc::new(config.with_single_cert(chain, key).unwrap()));
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let port = listener.local_addr().unwrap().port();
        self.servers.lock().spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                let handshake = acceptor.accept(client);
                tokio::spawn(async move {
                    let Ok(mut client) = handshake.await else { return };
                    let mut server = TcpStream::connect(("127.0.0.1", plain)).await.unwrap();
                    _ = copy_bidirectional(&mut client, &mut server).await;
                });
            }
        });
        port
    }

    pub fn use_erasure_coding(&self, directory: &str) {
        self.nodes.lock().entry(directory.to_owned()).or_default().is_coded = Some(true);
    }

    /// The text of each file by its path.
    pub fn files(&self) -> BTreeMap<String, String> {
        let text = |(path, node): (&String, &Node)| {
            Some((path.clone(), String::from_utf8_lossy(node.bytes.as_ref()?).into_owned()))
        };
        self.nodes.lock().iter().filter_map(text).collect()
    }
}

async fn read(client: &mut BufReader<TcpStream>) -> Option<(String, Vec<u8>)> {
    let head = read_through(client, "\r\n\r\n").await?;
    let body = read_body(client, &head).await?;
    Some((head.split(' ').nth(1)?.to_owned(), body))
}

fn exception(status: u16, name: &str, message: &str) -> (u16, Vec<u8>) {
    let json = json!({"RemoteException": {"exception": name, "message": message}});
    (status, json.to_string().into_bytes())
}

fn parent(path: &str) -> &str {
    path.rsplit_once('/').unwrap().0
}

fn make_folders(nodes: &mut Nodes, mut path: &str) {
    while !path.is_empty() {
        nodes.entry(path.to_owned()).or_default();
        path = parent(path);
    }
}

/// Removes a node with all below it, and returns them by the rest of their paths.
fn take(nodes: &mut Nodes, root: &str) -> Vec<(String, Node)> {
    let is_within = |path: &str| path == root || path.starts_with(&format!("{root}/"));
    let paths: Vec<String> = nodes.keys().filter(|it| is_within(it)).cloned().collect();
    paths.iter().map(|it| (it[root.len()..].to_owned(), nodes.remove(it).unwrap())).collect()
}

fn act(nodes: &mut Nodes, data_node: &str, target: &str, body: Vec<u8>) -> (u16, Vec<u8>) {
    let decoded = |text: &str| percent_decode_str(text).decode_utf8().unwrap().into_owned();
    let (path, query) = target.split_once("/webhdfs/v1").unwrap().1.split_once('?').unwrap();
    let pairs = query.split('&').map(|it| it.split_once('=').unwrap());
    let query: BTreeMap<&str, String> = pairs.map(|(name, value)| (name, decoded(value))).collect();
    let (path, op) = (decoded(path), query["op"].as_str());
    let missing = exception(404, "FileNotFoundException", "");
    let exists = exception(403, "FileAlreadyExistsException", "");
    let list = |nodes: &Nodes, after: &str| {
        let names = nodes.keys().filter(|it| parent(it) == path).map(|it| &it[path.len() + 1..]);
        let all = names.filter(|it| *it > after).map(|it| json!({"pathSuffix": it}));
        let all: Vec<Json> = all.collect();
        json!({"FileStatuses": {"FileStatus": all}})
    };
    let json = match op {
        _ if path.contains(':') => return exception(400, "IllegalArgumentException", "a colon"),
        "MKDIRS" => {
            make_folders(nodes, &path);
            json!({"boolean": true})
        }
        "DELETE" => {
            let was_there = !take(nodes, &path).is_empty();
            json!({"boolean": was_there})
        }
        _ if op != "CREATE" && !nodes.contains_key(&path) => return missing,
        "CREATE" | "APPEND" | "OPEN" if !target.starts_with(DATA_NODE) => {
            json!({"Location": format!("{data_node}{DATA_NODE}{target}")})
        }
        "CREATE" if nodes.contains_key(&path) => return exists,
        "CREATE" => {
            make_folders(nodes, parent(&path));
            let is_coded =
                path.rmatch_indices('/').find_map(|it| nodes.get(&path[..it.0])?.is_coded);
            nodes.insert(path.clone(), Node { bytes: Some(body), is_coded, ..Node::default() });
            return (201, Vec::new());
        }
        "SETECPOLICY" => {
            nodes.get_mut(&path).unwrap().is_coded = Some(query["ecpolicy"] != "replication");
            return (200, Vec::new());
        }
        "APPEND" if nodes[&path].is_coded == Some(true) => {
            return exception(400, "UnsupportedOperationException", "");
        }
        "APPEND" => {
            nodes.get_mut(&path).unwrap().bytes.as_mut().unwrap().extend(body);
            return (200, Vec::new());
        }
        "OPEN" => return (200, nodes[&path].bytes.clone().unwrap()),
        "RENAME" => {
            let to = &query["destination"];
            if !nodes.contains_key(parent(to)) {
                return missing;
            } else if nodes.contains_key(to) && query["renameoptions"] != "OVERWRITE" {
                return exists;
            }
            let moved = take(nodes, &path);
            nodes.extend(moved.into_iter().map(|(rest, node)| (format!("{to}{rest}"), node)));
            return (200, Vec::new());
        }
        "SETXATTR" => {
            let attribute = json!({"name": query["xattr.name"], "value": query["xattr.value"]});
            nodes.get_mut(&path).unwrap().attributes = vec![attribute];
            return (200, Vec::new());
        }
        "GETXATTRS" => json!({"XAttrs": nodes[&path].attributes}),
        "GETFILESTATUS" => {
            let length = nodes[&path].bytes.as_ref().map_or(0, Vec::len);
            json!({"FileStatus": {"length": length, "ecBit": nodes[&path].is_coded}})
        }
        "LISTSTATUS" => list(nodes, ""),
        "LISTSTATUS_BATCH" => {
            let page = list(nodes, &query["startafter"]);
            json!({"DirectoryListing": {"partialListing": page}})
        }
        other => panic!("{other}"),
    };
    (200, json.to_string().into_bytes())
}
