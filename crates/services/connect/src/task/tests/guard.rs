//! A task whose worker cannot read the ACLs.

use super::{Rig, TaskEventKind, TaskSpec, spec};
use headwater_broker::testing::{TestBroker, TestSecurity};
use headwater_client::AdminClient;
use headwater_client::acl::{Acl, Operation, Resource, ResourceType};
use headwater_http::Principal;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_task_with_an_author_pauses_until_the_acls_can_be_read() {
    let security = TestSecurity::new().user("worker", "w");
    let acls = ("authorizer.class.name", "org.apache.kafka.metadata.authorizer.StandardAuthorizer");
    let broker = TestBroker::start_with(security.settings().chain([acls]));
    let mut login = security.client_properties("broker");
    login.push(("bootstrap.servers".to_owned(), broker.bootstrap().to_owned()));
    let admin = AdminClient::from_properties(login).unwrap();
    let allow = async |operation, resource| {
        let created = admin.create_acls(vec![Acl::allow("User:*", operation, resource).unwrap()]);
        assert!(created.await.iter().all(Result::is_ok));
    };
    allow(Operation::All, Resource::literal(ResourceType::Topic, "*")).await;
    let listed = async || admin.describe_acls(Default::default()).await.unwrap().len() == 1;
    super::until("the ACL", listed).await;
    let worker = "security.protocol=SASL_PLAINTEXT sasl.mechanism=PLAIN sasl.username=worker sasl.password=w";
    let rig = Rig::on(broker, worker).await;

    let config = "connector.class=Numbers count=3";
    let mut task = rig.run(TaskSpec { author: Some(Principal::user("alice")), ..spec(0, config) });
    while task.next().await != TaskEventKind::Paused {}
    let details = task.handle.details();
    assert!(details["last_error"].to_string().contains("DESCRIBE on the cluster"), "{details}");
    assert_eq!(details["records"], 0);
    allow(Operation::Describe, Resource::CLUSTER).await;
    task.until("records", |it| it == 3).await;
    task.handle.stop().await;

    // A JAAS line of the connector replaces the worker's user and password.
    let mut stranger = spec(1, "connector.class=Numbers count=4");
    let line = "org.apache.kafka.common.security.plain.PlainLoginModule required username=\"nobody\" password=\"x\";";
    stranger.config.insert("producer.override.sasl.jaas.config".to_owned(), line.to_owned());
    let failure = rig.run(stranger).failure().await;
    assert!(failure.to_lowercase().contains("password"), "{failure}");
}
