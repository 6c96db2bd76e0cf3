//! Tests of the initial SCRAM users given with `--add-scram`.

use headwater_broker::{Broker, ServerConfig};
use headwater_client::{AdminClient, Client, ClientConfig, parse_bootstrap};
use headwater_metadata::config::FirstUser;
use headwater_security::sasl::ScramHash;

#[tokio::test]
async fn only_a_new_cluster_adds_initial_users_so_a_deleted_user_stays_deleted() {
    let dir = tempfile::tempdir().expect("a folder");
    let mut server = ServerConfig::embedded()
        .set("log.dirs", &dir.path().to_string_lossy())
        .build()
        .expect("valid");
    for name in ["alice", "bob"] {
        server.add_scram(&format!("SCRAM-SHA-256=[name={name},password=secret]")).expect("valid");
    }
    for expected in [&["alice", "bob"][..], &["bob"]] {
        let broker = Broker::start(server.clone()).await.expect("it starts");
        let address = parse_bootstrap(&broker.addresses()[0].1.to_string()).expect("an address");
        let admin = AdminClient::on(Client::new(ClientConfig::new(address)));
        let users = admin.describe_scram_users().await.expect("described");
        assert_eq!(users.into_keys().collect::<Vec<_>>(), expected);
        admin.delete_scram_password(expected[0], ScramHash::Sha256).await.expect("deleted");
        broker.shutdown().await.expect("it stops");
    }
    std::fs::write(dir.path().join(FirstUser::FILE), "alice=secret").expect("written");
    let error = Broker::start(server).await.expect_err("a damaged file").to_string();
    assert!(error.contains(FirstUser::FILE) && !error.contains("secret"), "{error}");
}
