//! Tests the tokio-based client over real TCP sockets.

use crate::fake::{api_versions, handler, serve};
use headwater_client::admin::DescribeCluster;
use headwater_client::{Address, AdminClient, BlockingAdminClient, ClientConfig};
use headwater_protocol::ApiKey;
use headwater_protocol::messages::describe_cluster::DescribeClusterResponse;
use headwater_protocol::wire::Str;
use tokio::net::{TcpListener, TcpSocket};

/// Starts a mock broker on 127.0.0.1 and returns its port. The broker writes its responses `piece` bytes at a time.
async fn listen(piece: usize) -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    let handler = handler(|received| match received.api {
        ApiKey::ApiVersions => api_versions(received, &[ApiKey::DescribeCluster]),
        _ => received.respond(&DescribeClusterResponse {
            cluster_id: Str::from_static("c"),
            ..Default::default()
        }),
    });
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(serve(stream, handler.clone(), 0, piece));
        }
    });
    port
}

async fn cluster_id(host: &str, port: u16) -> Option<String> {
    let bootstrap = vec![Address { host: host.to_owned(), port }];
    let config = ClientConfig { bootstrap_attempts_max: 1, ..ClientConfig::new(bootstrap) };
    let admin = AdminClient::new(config);
    admin.describe_cluster(DescribeCluster::default()).await.unwrap().cluster_id
}

#[tokio::test]
async fn answers_may_come_byte_by_byte() {
    let port = listen(1).await;
    assert_eq!(cluster_id("127.0.0.1", port).await.as_deref(), Some("c"));
}

#[tokio::test]
async fn every_address_of_a_name_is_tried() {
    // `localhost` may resolve to ::1 first, where nothing is listening.
    let port = listen(1_000).await;
    assert_eq!(cluster_id("localhost", port).await.as_deref(), Some("c"));
}

#[test]
fn the_blocking_admin_client_works_without_a_runtime() {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let port = runtime.block_on(listen(1_000));
    let bootstrap = vec![Address { host: "127.0.0.1".to_owned(), port }];
    let admin = BlockingAdminClient::new(ClientConfig::new(bootstrap)).unwrap();
    let cluster = admin.wait(admin.describe_cluster(DescribeCluster::default())).unwrap();
    assert_eq!(cluster.cluster_id.as_deref(), Some("c"));
}

#[tokio::test]
async fn a_port_where_nobody_listens_is_reported_with_its_address() {
    // Binding without listening reserves the port, so that no other program takes it.
    let held = TcpSocket::new_v4().unwrap();
    held.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let port = held.local_addr().unwrap().port();
    let bootstrap = vec![Address { host: "127.0.0.1".to_owned(), port }];
    let config = ClientConfig { bootstrap_attempts_max: 1, ..ClientConfig::new(bootstrap) };
    let admin = AdminClient::new(config);
    let error = admin.describe_cluster(DescribeCluster::default()).await.unwrap_err();
    assert!(error.is_unreachable());
    assert!(error.to_string().contains(&format!("127.0.0.1:{port}")), "{error}");
}
