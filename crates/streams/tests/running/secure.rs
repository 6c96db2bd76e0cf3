//! Applications over SASL_SSL.

use crate::running::shop::{Customer, Instance, QUICK, topology};
use headwater_broker::testing::{TestBroker, TestSecurity};
use headwater_streams::{StreamThreads, Streams, StreamsConfig};

#[tokio::test]
async fn an_application_logs_in_over_tls_or_does_not_start() {
    let (security, folder) =
        (TestSecurity::new().tls().user("ada", "right-secret"), tempfile::tempdir().unwrap());
    let broker = TestBroker::start_with(security.settings().chain(QUICK));
    let config = |password| {
        let file = security
            .client_properties("ada")
            .into_iter()
            .map(|(name, value)| (name, value.replace("right-secret", password)));
        StreamsConfig::from_properties(file)
            .set("bootstrap.servers", broker.bootstrap())
            .state_dir(folder.path())
    };
    let customer = Customer::on(config("right-secret").client().unwrap()).await;
    let copy = Instance::start(topology(), config("right-secret"));
    customer.order(2).await;
    customer.expect(2).await;
    copy.close().await;

    let error = Instance::start(topology(), config("wrong-secret")).error().await;
    assert!(error.contains("login"), "{error}");
    assert!(!format!("{error} {:?}", config("wrong-secret")).contains("wrong-secret"));
    let plain = StreamThreads::new(&StreamsConfig::new(broker.bootstrap())).unwrap();
    let error = Streams::on(&plain, topology(), config("right-secret")).unwrap_err();
    assert!(error.to_string().contains("the security of its threads"));
}
