//! The clients with TLS and SASL. Our broker and Apache Kafka get the same settings, and must pass the same checks.

mod site;

use headwater_broker::{Broker, BrokerOptions, ServerConfig};
use headwater_client::admin::{NewDelegationToken, Principal, QuotaEntity, ScramHash};
use headwater_client::protocol::messages::metadata::MetadataRequest;
use headwater_client::{
    AdminError, BlockingAdminClient, CallError, Connection, Disposition, ErrorCode, OAuthToken,
    Security, parse_bootstrap,
};
use headwater_client_tests::Kafka;
use headwater_consumer::{BlockingConsumer, Consumer, ConsumerError};
use headwater_harness::wait::PATIENCE;
use headwater_harness::wait::soon;
use headwater_harness::wait::until;
use headwater_producer::{
    BlockingProducer, BlockingTransactionalProducer, Producer, Record, TransactionalProducer,
};
use site::{LISTENERS, Site};
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

const ALICE: &str =
    "bootstrap.servers={SASL_SSL}\nsecurity.protocol=SASL_SSL\nssl.ca.location={dir}/ca.pem
    sasl.mechanisms=PLAIN\nsasl.username=alice\nsasl.password=hunter2\n";
const JAVA: &str = "bootstrap.servers={SASL_SSL}\nsecurity.protocol=SASL_SSL
    ssl.truststore.location={dir}/ca.pem\nssl.truststore.type=PEM\n";
const MUTUAL: &str =
    "metadata.broker.list={SSL}\nsecurity.protocol=ssl\nssl.ca.location={dir}/ca.pem\n";
const OIDC: &str = "bootstrap.servers={SASL_SSL}\nsecurity.protocol=SASL_SSL\nssl.ca.location={dir}/ca.pem
    sasl.mechanism=OAUTHBEARER\nsasl.oauthbearer.method=oidc\nsasl.oauthbearer.token.endpoint.url={tokens}
    sasl.oauthbearer.client.id=app\nsasl.oauthbearer.client.secret=hunter2\nsasl.oauthbearer.scope=a b
    sasl.oauthbearer.extensions=logicalCluster=a,identityPoolId=b\nhttps.ca.location={dir}/ca.pem\n";
const READER: &str = "\nauto.offset.reset=earliest\nisolation.level=read_committed\ngroup.id=";

/// Files in the shapes that providers give out.
const FILES: [(&str, &str); 10] = [
    // Confluent Cloud, for Java and for librdkafka.
    (JAVA, "sasl.jaas.config={kafka}.plain.PlainLoginModule required username='alice' password='hunter2';
        sasl.mechanism=PLAIN\nclient.dns.lookup=use_all_dns_ips\nsession.timeout.ms=45000\nacks=all
        schema.registry.url=https://127.0.0.1\nbasic.auth.credentials.source=USER_INFO\nbasic.auth.user.info=a:b"),
    (ALICE, "session.timeout.ms=45000\nbootstrap.servers=SASL_SSL://{SASL_SSL}\nssl.endpoint.identification.algorithm=https"),
    // Event Hubs.
    (JAVA, "sasl.mechanism=PLAIN\nsasl.jaas.config={kafka}.plain.PlainLoginModule required \\
        username=\"$ConnectionString\" password=\"Endpoint=sb://x/;Key=a=\";
        connections.max.idle.ms=180000\nmetadata.max.age.ms=180000\nsocket.keepalive.enable=true"),
    // Amazon MSK.
    (JAVA, "sasl.mechanism=SCRAM-SHA-512
        sasl.jaas.config={kafka}.scram.ScramLoginModule required username=\"alice\" password=\"hunter2\";"),
    // Aiven, for Java and for kcat.
    (MUTUAL, "ssl.protocol=TLS\nssl.keystore.type=PKCS12\nssl.keystore.location={dir}/alice.p12
        ssl.keystore.password=store\nssl.key.password=store\nssl.enabled.protocols=TLSv1.2"),
    (MUTUAL, "ssl.certificate.location={dir}/alice.pem\nssl.key.location={dir}/alice.key"),
    (ALICE, "ssl.ca.location={dir}"),
    (OIDC, ""),
    (JAVA, "sasl.mechanism=OAUTHBEARER\nsasl.oauthbearer.token.endpoint.url=file://{dir}/token"),
    (JAVA, "sasl.mechanism=OAUTHBEARER\nsasl.oauthbearer.token.endpoint.url={tokens}
        sasl.login.callback.handler.class={kafka}.oauthbearer.secured.OAuthBearerLoginCallbackHandler
        sasl.jaas.config={kafka}.oauthbearer.OAuthBearerLoginModule required clientId='app' clientSecret='hunter2' \\
        scope='a b' extension_pool='p' ssl.truststore.location='{dir}/ca.pem' ssl.truststore.type='PEM';"),
];

/// Files with one mistake, and words of the error or its remedy.
const MISTAKES: [(&str, &str, &str); 13] = [
    (ALICE, "sasl.password=hunter3", "check the user, the password"),
    (ALICE, "sasl.mechanism=SCRAM-SHA-512\nsasl.password=hunter3", "check the user, the password"),
    (ALICE, "sasl.mechanism=SCRAM-SHA-256", "SCRAM-SHA-512"),
    (ALICE, "ssl.ca.location={dir}/stranger.pem", "certificate is not trusted"),
    (ALICE, "security.protocol=SSL", "demands SASL"),
    (ALICE, "security.protocol=SASL_PLAINTEXT", "demands TLS"),
    (ALICE, "bootstrap.servers={PLAINTEXT}", "does not use TLS"),
    (ALICE, "bootstrap.servers={PLAINTEXT}\nsecurity.protocol=SASL_PLAINTEXT", "does not use SASL"),
    (MUTUAL, "", "ssl.keystore.location"),
    (
        MUTUAL,
        "ssl.certificate.location={dir}/stranger.pem\nssl.key.location={dir}/stranger.key",
        "ssl.keystore.location",
    ),
    (OIDC, "sasl.oauthbearer.client.secret=hunter3", "401 (invalid_client)"),
    (OIDC, "https.ca.location={dir}/stranger.pem", "TLS to the token server"),
    (OIDC, "sasl.oauthbearer.token.endpoint.url=file:{dir}/signed", "issuer, audience"),
];

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs the openssl program"]
async fn clients_work_with_a_closed_broker() {
    let mut site = Site::new().await;
    let server = ServerConfig::embedded()
        .set("listeners", &listeners(&site))
        .set("log.dirs", &site.fill("{dir}/data"));
    let server =
        site.broker_settings().iter().fold(server, |server, (name, value)| server.set(name, value));
    let broker = Broker::start(BrokerOptions::from(server.build().unwrap())).await.unwrap();
    site.ports = LISTENERS
        .map(|wanted| broker.addresses().iter().find(|(name, _)| name == wanted).unwrap().1.port());
    check(&site).await;
    broker.shutdown().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "needs Apache Kafka"]
async fn clients_work_with_a_closed_apache_kafka() {
    let mut site = Site::new().await;
    let _kafka = Kafka::start_adjusted(1, |command, port| {
        site.ports = [port, port + 2, port + 3, port + 4];
        command.args(site.broker_settings().iter().map(|(name, value)| format!("{name}={value}")));
        command.arg(format!("listeners={},CONTROLLER://127.0.0.1:{}", listeners(&site), port + 1));
        command.arg(format!("advertised.listeners={}", listeners(&site))).env("HEAP", "256m");
        command.env(
            "JDK_JAVA_OPTIONS",
            site.fill("-Dorg.apache.kafka.sasl.oauthbearer.allowed.urls=file:{dir}/jwks.json"),
        );
    });
    check(&site).await;
}

fn listeners(site: &Site) -> String {
    site.fill(&LISTENERS.map(|name| format!("{name}://{{{name}}}")).join(","))
}

async fn check(site: &Site) {
    soon(passwords_are_set_and_deleted(site)).await;
    soon(each_file_serves_each_client(site)).await;
    tokio::task::block_in_place(|| blocking_clients_log_in(site));
    soon(mistakes_end_with_a_remedy(site)).await;
    soon(a_missing_right_is_an_error(site)).await;
    soon(a_busy_connection_renews_its_session(site)).await;
    soon(a_delegation_token_logs_in_until_it_ends(site)).await;
    soon(quotas_are_set_and_removed(site)).await;
}

async fn logs_in(site: &Site, file: &str) -> bool {
    site.admin(file).list_topics().await.is_ok()
}

async fn passwords_are_set_and_deleted(site: &Site) {
    let admin = site.admin(ALICE);
    for hash in ScramHash::ALL {
        admin.set_scram_password("alice", hash, "hunter2", 4100).await.unwrap();
    }
    admin.delete_scram_password("alice", ScramHash::Sha256).await.unwrap();
    let unknown = admin.delete_scram_password("bob", ScramHash::Sha256).await.unwrap_err();
    assert_eq!(unknown.error_code(), Some(ErrorCode::ResourceNotFound));
    let left = [("alice".to_owned(), [(ScramHash::Sha512, 4100)].into())].into();
    until(async || admin.describe_scram_users().await.unwrap() == left).await;
    until(async || logs_in(site, &format!("{ALICE}sasl.mechanism=SCRAM-SHA-512")).await).await;
}

/// The next record's value, or the first error that does not pass.
async fn read(site: &Site, file: &str, topic: &str) -> Result<Vec<u8>, ConsumerError> {
    let mut consumer =
        Consumer::from_properties(site.file(&format!("{file}{READER}{topic}"))).unwrap();
    consumer.subscribe([topic]).unwrap();
    loop {
        match consumer.poll_one().await {
            Err(error) if error.disposition() == Disposition::Retriable => {}
            record => return Ok(record?.value().unwrap().to_vec()),
        }
    }
}

async fn each_file_serves_each_client(site: &Site) {
    for (number, (common, own)) in FILES.into_iter().enumerate() {
        let (file, topic) = (format!("{common}{own}"), format!("file-{number}"));
        site.admin(&file).list_topics().await.map_err(|error| (&file, error)).unwrap();
        // From part of one TLS record to many of them.
        let value: Vec<u8> = (0..=250).cycle().take(1_000 << number).collect();
        let producer = Producer::from_properties(site.file(&file)).unwrap();
        producer.send(Record::to(&topic).value(&value)).await.unwrap().await.unwrap();
        assert!(read(site, &file, &topic).await.unwrap() == value, "{file}");
    }
}

fn blocking_clients_log_in(site: &Site) {
    let producer = BlockingProducer::from_properties(site.file(ALICE)).unwrap();
    producer.wait(producer.send(Record::to("blocking").value("one")).unwrap()).unwrap();
    let file = site.file(&format!("{ALICE}transactional.id=t{READER}blocking"));
    let mut producer = BlockingTransactionalProducer::from_properties(file.clone()).unwrap();
    let transaction = producer.begin();
    drop(transaction.blocking_send(Record::to("blocking").value("two")).unwrap());
    transaction.blocking_commit().unwrap();
    let mut consumer = BlockingConsumer::from_properties(file.clone()).unwrap();
    consumer.subscribe(["blocking"]).unwrap();
    for value in [b"one", b"two"] {
        assert_eq!(consumer.poll_one(PATIENCE).unwrap().unwrap().value().unwrap(), value);
    }
    let admin = BlockingAdminClient::from_properties(file).unwrap();
    assert!(admin.wait(admin.list_topics()).unwrap().iter().any(|topic| topic.name == "blocking"));
}

async fn mistakes_end_with_a_remedy(site: &Site) {
    // The end of the connection must not overtake the refusal.
    let once = site.admin(&format!("{ALICE}sasl.password=hunter3\nretries=0"));
    let error = once.list_topics().await.unwrap_err().to_string();
    assert!(!error.contains("closed the connection"), "{error}");
    for (common, mistake, words) in MISTAKES {
        let file = format!("{common}{mistake}");
        let (admin, producer) =
            (site.admin(&file), Producer::from_properties(site.file(&file)).unwrap());
        let (listed, sent, read) = tokio::join!(
            admin.list_topics(),
            producer.send(Record::to("t")),
            read(site, &file, "t")
        );
        let (listed, sent, read) = (listed.unwrap_err(), sent.err().unwrap(), read.unwrap_err());
        assert!(
            matches!(&listed, AdminError::Call(error) if error.is_authentication()),
            "{mistake}: {listed}"
        );
        assert_eq!(sent.disposition(), Disposition::Fatal, "{mistake}: {sent}");
        for text in [format!("{listed:?}"), format!("{sent:?}"), format!("{read:?}")] {
            assert!(text.contains(words) && !text.contains("hunter"), "{mistake}: {text}");
        }
    }
}

async fn a_missing_right_is_an_error(site: &Site) {
    let eve = format!("{ALICE}sasl.username=eve\n");
    let producer = Producer::from_properties(site.file(&eve)).unwrap();
    let transactional =
        TransactionalProducer::from_properties(site.file(&format!("{eve}transactional.id=t")));
    for error in [
        producer.partitions("blocking").await.unwrap_err().to_string(),
        producer.send(Record::to("blocking")).await.err().unwrap().to_string(),
        transactional.await.unwrap_err().to_string(),
        read(site, &eve, "blocking").await.unwrap_err().to_string(),
        site.admin(&eve).describe_scram_users().await.unwrap_err().to_string(),
    ] {
        assert!(error.contains("AUTHORIZATION_FAILED") && !error.contains("within"), "{error}");
    }
}

async fn a_busy_connection_renews_its_session(site: &Site) {
    let (logins, token) = (Arc::new(AtomicU32::new(0)), site.token.clone());
    let counter = Arc::clone(&logins);
    let security = Security::default().with_tokens(move || {
        counter.fetch_add(1, Ordering::Relaxed);
        std::future::ready(Ok(OAuthToken::new(&token, Duration::ZERO)))
    });
    let address = parse_bootstrap(&site.fill("{BRIEF}")).unwrap().remove(0);
    let attempt = async || {
        let connection =
            Connection::open(&security, &address, None, Default::default(), PATIENCE).await?;
        logins.store(0, Ordering::Relaxed);
        let caller = async || {
            while logins.load(Ordering::Relaxed) < 2 {
                connection.call(&MetadataRequest::default(), 12, PATIENCE).await?;
            }
            Ok::<(), CallError>(())
        };
        tokio::try_join!(caller(), caller(), caller())
    };
    // On a slow machine a request may reach the broker after the session's end. The broker then closes.
    while let Err(error) = attempt().await {
        assert!(error.is_unreachable(), "{error}");
    }
}

async fn a_delegation_token_logs_in_until_it_ends(site: &Site) {
    let admin = site.admin(ALICE);
    let mut new = NewDelegationToken::default();
    new.renewers.push(Principal::user("eve"));
    let token = admin.create_delegation_token(new).await.unwrap();
    assert_eq!(token.owner, Principal::user("alice"));
    until(async || !admin.describe_delegation_tokens().await.unwrap().is_empty()).await;
    assert_eq!(admin.describe_delegation_tokens().await.unwrap(), std::slice::from_ref(&token));
    let file =
        format!("{JAVA}sasl.mechanism=SCRAM-SHA-512\nsasl.jaas.config={}", token.jaas_config());
    until(async || logs_in(site, &file).await).await;
    let end_ms = admin.renew_delegation_token(&token.hmac, Some(PATIENCE)).await.unwrap();
    assert!((token.issued_ms..token.expires_ms).contains(&end_ms));
    admin.expire_delegation_token(&token.hmac, None).await.unwrap();
    until(async || !logs_in(site, &file).await).await;
}

async fn quotas_are_set_and_removed(site: &Site) {
    let (admin, all) = (site.admin(ALICE), QuotaEntity::default());
    let eve = all.clone().user(Some("eve")).client_id(None);
    admin.alter_quotas(&eve, &[("producer_byte_rate", Some(1e6))]).await.unwrap();
    let set = [(eve.clone(), [("producer_byte_rate".to_owned(), 1e6)].into())].into();
    until(async || admin.describe_quotas(&all).await.unwrap() == set).await;
    assert_eq!(admin.describe_quotas(&all.clone().client_id(None)).await.unwrap(), set);
    assert!(admin.describe_quotas(&all.clone().user(None)).await.unwrap().is_empty());
    let unknown = admin.alter_quotas(&eve, &[("speed", Some(1.0))]).await.unwrap_err();
    assert_eq!(unknown.error_code(), Some(ErrorCode::InvalidRequest));
    admin.alter_quotas(&eve, &[("producer_byte_rate", None)]).await.unwrap();
    until(async || admin.describe_quotas(&all).await.unwrap().is_empty()).await;
}
