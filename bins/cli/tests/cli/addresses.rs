//! The settings that choose a cluster, a login and the files for TLS.

#![allow(clippy::unwrap_used, reason = "tests")]

use crate::command_line::closed_port;
use crate::desk::Desk;
use headwater_broker::testing::TestBroker;

/// A desk whose current profile has these options.
fn with_profile(options: &str) -> Desk {
    let desk = Desk::new();
    desk.ok(&format!("profile set production {options}"), "");
    desk.ok("profile use production", "");
    desk
}

#[test]
fn each_name_for_the_brokers_selects_their_cluster() {
    let (production, staging) = (TestBroker::start(), TestBroker::start());
    let (production, staging) = (production.bootstrap(), staging.bootstrap());
    let desk = with_profile(&format!("-b {production}"));
    desk.save("production.properties", format!("bootstrap.servers={production}"));
    for name in ["brokers", "bootstrap.servers", "metadata.broker.list"] {
        let options = format!("-X {name}={staging} --command-config production.properties");
        desk.ok(&format!("{options} topic create {name}"), "");
        desk.ok(&format!("produce {name} {options}"), "a\n");
        assert_eq!(desk.ok(&format!("consume {name} -e -b {staging}"), ""), "a\n");
        assert!(!desk.has_topic("", name), "{name}");

        desk.ok(&format!("profile set other -b {production}"), "");
        desk.ok(&format!("profile set other -X {name}={staging}"), "");
        assert!(desk.has_topic("--profile other", name), "{name}");
    }
    desk.says(&format!("topic list -b {production} -X brokers={staging}"), "", 2, "different");
}

#[test]
fn an_address_or_a_login_in_an_option_is_never_ignored() {
    let (broker, (_port, other)) = (TestBroker::start(), closed_port());
    let production = broker.bootstrap();
    let desk = with_profile(&format!("-b {production}"));
    desk.ok("topic create orders", "");
    desk.save("app.properties", format!("spring.kafka.bootstrap-servers={other}"));
    for (options, part) in [
        (format!("-X kafka.brokers={other}"), "-b HOST:PORT"),
        (format!("-X admin.hosts={other}"), "-b HOST:PORT"),
        ("-X user=alice".to_owned(), "sasl.username"),
        ("-X pass=secret".to_owned(), "sasl.password"),
        ("-X tls.enabled=true".to_owned(), "security.protocol=SSL"),
    ] {
        desk.says(&format!("topic delete orders {options}"), "", 2, part);
    }
    assert!(desk.has_topic("", "orders"));
    for options in [
        "-X application.id=billing".to_owned(),
        format!("-X brokers={production} -X admin.hosts={other}"),
        format!("-X application.server={other} -X db.host=db"),
        "--command-config app.properties".to_owned(),
    ] {
        desk.says(&format!("topic list {options}"), "", 0, "is ignored");
    }
}

#[test]
fn other_brokers_do_not_lead_to_the_services_of_the_profile() {
    let ports = [(); 3].map(|()| closed_port());
    let [brokers, service, other] = ports.each_ref().map(|(_, address)| address);
    let desk = with_profile(&format!(
        "-b {brokers} --registry {service} --connect {service} --sql {service}"
    ));
    for line in [
        "schema list",
        "connector delete a",
        "sql -e HELP",
        "produce t --schemas",
        "consume t --schemas",
    ] {
        desk.says(&format!("{line} -X brokers={other}"), "", 2, "--profile NAME");
    }
    for options in [format!("-b {brokers}"), format!("-b {other} --profile production")] {
        desk.says(&format!("connector list {options}"), "", 3, service);
    }
    desk.says(&format!("schema list -b {other} -X registry.hosts={other}"), "", 3, other);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_further_address_of_the_cluster_keeps_the_services_of_the_profile() {
    let registry = headwater_registry::testing::start().await.unwrap();
    let (_port, first) = closed_port();
    let desk = with_profile(&format!("-b {first} --registry {}", registry.url()));
    desk.save("id.avsc", "\"long\"");
    desk.ok("schema register t-value id.avsc", "");
    let listed = desk.ok("schema list", "");
    let (code, output, errors) = desk.run(&format!("schema list -b {}", registry.bootstrap()), "");
    assert_eq!((code, output), (0, listed));
    assert!(errors.contains("warning: the brokers are not the profile's"), "{errors}");

    let changes = ["delete t-value", "compatibility --set NONE", "compatibility t-value --unset"];
    for change in changes {
        desk.says(&format!("-b {} schema {change}", registry.bootstrap()), "", 2, "--profile NAME");
    }
    let desk = desk.with("HEADWATER_BOOTSTRAP_SERVER", registry.bootstrap());
    desk.says("schema delete t-value", "", 2, "--profile NAME");
    desk.ok("schema delete t-value --profile production", "");
}

/// The files are no PEM, so the error shows which one the client has opened.
#[test]
fn a_relative_store_is_also_found_beside_its_settings() {
    let (_port, address) = closed_port();
    let desk = Desk::at(&address);
    let tls = "security.protocol=SSL\n";
    let oauth = format!(
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=OAUTHBEARER\n\
         sasl.oauthbearer.token.endpoint.url=https://{address}\n\
         sasl.jaas.config=org.apache.kafka.common.security.oauthbearer.OAuthBearerLoginModule required \
         clientId=\"a\" clientSecret=\"b\" "
    );
    desk.save("etc/store.pem", "none");
    for settings in [
        format!("{tls}ssl.truststore.type=PEM\nssl.truststore.location=store.pem"),
        format!("{tls}ssl.keystore.type=PEM\nssl.keystore.location=store.pem"),
        format!("{tls}ssl.ca.location=store.pem"),
        format!("{tls}ssl.certificate.location=store.pem"),
        format!("{tls}ssl.key.location=store.pem"),
        format!("{oauth}ssl.truststore.type=\"PEM\" ssl.truststore.location=\"store.pem\";"),
    ] {
        desk.save("etc/client.properties", settings);
        desk.says("topic list --command-config etc/client.properties", "", 2, "/etc/store.pem");
    }
    desk.ok("profile set file --command-config etc/client.properties", "");
    desk.says("topic list --profile file", "", 2, "/etc/store.pem");

    desk.save("etc/token", "a.b.c");
    desk.save(
        "etc/token.properties",
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=OAUTHBEARER\n\
         sasl.oauthbearer.token.endpoint.url=file:token",
    );
    desk.says("topic list --command-config etc/token.properties", "", 3, &address);

    desk.ok("profile set own -X security.protocol=SSL -X ssl.ca.location=ca.pem", "");
    desk.says("topic list --profile own", "", 2, "a relative path counts from");
    desk.save("home/ca.pem", "none");
    desk.says("topic list --profile own", "", 2, "/home/ca.pem");
    desk.save("ca.pem", "none");
    desk.says("topic list --profile own", "", 2, "ssl.ca.location=ca.pem");
}
