//! The routes of both versions, with their handlers and permissions. One list gives the router and [`ROUTES`].
//!
//! A route needs the permissions that a broker demands for the Kafka requests behind it.

use crate::call::answer;
use crate::config::RestConfig;
use crate::server::Shared;
use crate::v2::{self, consumers, fetch, metadata};
use crate::v3::{self, acls, brokers, configs, groups, stream, topics};
use axum::Router;
use axum::routing::{MethodFilter, MethodRouter, on};
use headwater_http::Need::{Cluster, Group, Handler, Login, Topic};
use headwater_http::Operation::{Alter, AlterConfigs, Describe, DescribeConfigs, Read, Write};
use headwater_http::Route;
use std::sync::Arc;

const VISIBLE_TOPICS: &str = "shows only topics with DESCRIBE";
const READABLE_TOPICS: &str = "shows only topics with READ";
const DESCRIBE_TOPIC: &str = "DESCRIBE on the topic";
const READ_TOPICS: &str = "READ on each topic";
const FINAL_COMMIT: &str = "none; its commit needs READ on the group and the topic";
const TO_PRODUCE: &str =
    "CREATE on a missing topic; WRITE on a subject to register a schema, DESCRIBE to use one";

macro_rules! routes {
    ($($method:ident $path:expr => $handler:expr, $action:literal, $need:expr $(, $option:ident($($text:expr)?))*;)*) => {
        /// Each route of the proxy, with its permission.
        pub const ROUTES: &[Route] =
            &[$(Route::new(stringify!($method), $path, $action, $need)$(.$option($($text)?))*),*];

        /// In the order of [`ROUTES`].
        fn handlers() -> Vec<MethodRouter<Arc<Shared>>> {
            vec![$(on(MethodFilter::$method, $handler)),*]
        }
    };
}

macro_rules! instance {
    ($path:literal) => {
        concat!("/consumers/{group}/instances/{instance}", $path)
    };
}

macro_rules! cluster {
    ($($path:literal),*) => {
        concat!("/v3/clusters/{cluster}", $($path),*)
    };
}

macro_rules! group {
    ($path:literal) => {
        cluster!("/consumer-groups/{group}", $path)
    };
}

macro_rules! topic {
    ($path:literal) => {
        cluster!("/topics/{topic}", $path)
    };
}

// A filtered list is no `Login`, because that would be empty instead of an error while the ACLs cannot be read.
routes! {
    GET "/" => async || answer(&serde_json::Map::new()), "check the proxy", Login;
    GET "/brokers" => metadata::brokers, "list brokers", Login;
    GET "/topics" => metadata::topics, "list topics", Handler(VISIBLE_TOPICS);
    GET "/topics/{topic}" => metadata::topic, "describe a topic", Topic(Describe), and("DESCRIBE_CONFIGS on the topic");
    POST "/topics/{topic}" => v2::produce::produce, "produce", Topic(Write), and(TO_PRODUCE), quiet();
    GET "/topics/{topic}/partitions" => metadata::partitions, "list partitions", Topic(Describe);
    GET "/topics/{topic}/partitions/{partition}" => metadata::partition, "describe a partition", Topic(Describe);
    POST "/topics/{topic}/partitions/{partition}" => v2::produce::produce, "produce", Topic(Write), and(TO_PRODUCE), quiet();
    GET "/topics/{topic}/partitions/{partition}/offsets" => metadata::offsets, "list offsets", Topic(Describe);

    POST "/consumers/{group}" => consumers::create, "create a consumer instance", Group(Read);
    DELETE instance!("") => consumers::delete, "delete a consumer instance", Handler(FINAL_COMMIT);
    GET instance!("/subscription") => consumers::subscription, "show a subscription", Group(Read), and(READABLE_TOPICS);
    POST instance!("/subscription") => consumers::subscribe, "subscribe", Group(Read),
        and("READ on each topic; a pattern matches only such topics"), quiet();
    DELETE instance!("/subscription") => consumers::unsubscribe, "unsubscribe", Handler(FINAL_COMMIT), quiet();
    GET instance!("/assignments") => consumers::assignment, "show an assignment", Group(Read), and(READABLE_TOPICS);
    POST instance!("/assignments") => consumers::assign, "assign partitions", Group(Read), and(READ_TOPICS), quiet();
    POST instance!("/positions") => consumers::seek, "seek", Group(Read), and(READ_TOPICS), quiet();
    POST instance!("/positions/beginning") => consumers::seek_to_beginning, "seek", Group(Read), and(READ_TOPICS), quiet();
    POST instance!("/positions/end") => consumers::seek_to_end, "seek", Group(Read), and(READ_TOPICS), quiet();
    GET instance!("/offsets") => consumers::committed, "show committed offsets", Group(Read), and(READ_TOPICS);
    POST instance!("/offsets") => consumers::commit, "commit offsets", Group(Read), and(READ_TOPICS), quiet();
    GET instance!("/records") => fetch::records, "consume", Group(Read),
        and("READ on each topic; DESCRIBE on a subject of each schema");

    GET "/v3/clusters" => brokers::clusters, "list clusters", Login;
    GET cluster!() => brokers::cluster, "describe the cluster", Login;
    GET cluster!("/acls") => acls::search, "list ACLs", Cluster(Describe);
    POST cluster!("/acls") => acls::create, "create ACLs", Cluster(Alter);
    POST cluster!("/acls:batch") => acls::create_many, "create ACLs", Cluster(Alter);
    DELETE cluster!("/acls") => acls::delete, "delete ACLs", Cluster(Alter);

    GET cluster!("/broker-configs") => configs::list, "list cluster configs", Cluster(DescribeConfigs);
    POST cluster!("/broker-configs:alter") => configs::alter, "alter cluster configs", Cluster(AlterConfigs);
    GET cluster!("/broker-configs/{name}") => configs::one, "show a cluster config", Cluster(DescribeConfigs);
    PUT cluster!("/broker-configs/{name}") => configs::set, "set a cluster config", Cluster(AlterConfigs);
    DELETE cluster!("/broker-configs/{name}") => configs::reset, "reset a cluster config", Cluster(AlterConfigs);

    GET cluster!("/brokers") => brokers::list, "list brokers", Login;
    GET cluster!("/brokers/{broker}") => brokers::one, "describe a broker", Login;
    GET cluster!("/brokers/{broker}/configs") => configs::list, "list broker configs", Cluster(DescribeConfigs);
    POST cluster!("/brokers/{broker}/configs:alter") => configs::alter, "alter broker configs", Cluster(AlterConfigs);
    GET cluster!("/brokers/{broker}/configs/{name}") => configs::one, "show a broker config", Cluster(DescribeConfigs);
    PUT cluster!("/brokers/{broker}/configs/{name}") => configs::set, "set a broker config", Cluster(AlterConfigs);
    DELETE cluster!("/brokers/{broker}/configs/{name}") => configs::reset, "reset a broker config", Cluster(AlterConfigs);
    GET cluster!("/brokers/{broker}/partition-replicas") => brokers::replicas, "list replicas", Handler(VISIBLE_TOPICS);

    GET cluster!("/consumer-groups") => groups::list, "list groups", Handler("shows only groups with DESCRIBE");
    GET group!("") => groups::one, "describe a group", Group(Describe);
    GET group!("/consumers") => groups::consumers, "list members", Group(Describe);
    GET group!("/consumers/{consumer}") => groups::consumer, "describe a member", Group(Describe);
    GET group!("/consumers/{consumer}/assignments") => groups::assignments, "list assignments", Group(Describe),
        and(VISIBLE_TOPICS);
    GET group!("/consumers/{consumer}/assignments/{topic}/partitions/{partition}") => groups::assignment,
        "show an assignment", Group(Describe), and(DESCRIBE_TOPIC);
    GET group!("/lag-summary") => groups::lag_summary, "sum up lags", Group(Describe), and("counts only topics with DESCRIBE");
    GET group!("/lags") => groups::lags, "list lags", Group(Describe), and(VISIBLE_TOPICS);
    GET group!("/lags/{topic}/partitions/{partition}") => groups::lag, "show a lag", Group(Describe), and(DESCRIBE_TOPIC);

    GET cluster!("/topics") => topics::list, "list topics", Handler(VISIBLE_TOPICS);
    POST cluster!("/topics") => topics::create, "create a topic", Handler("CREATE on the topic or on the cluster");
    GET topic!("") => topics::one, "describe a topic", Topic(Describe);
    PATCH topic!("") => topics::grow, "add partitions", Topic(Alter);
    DELETE topic!("") => topics::delete, "delete a topic", Handler("DELETE on the topic or on the cluster");
    GET topic!("/configs") => configs::list, "list topic configs",
        Handler("DESCRIBE_CONFIGS on the topic; `-` shows only topics with that and DESCRIBE");
    POST topic!("/configs:alter") => configs::alter, "alter topic configs", Topic(AlterConfigs);
    GET topic!("/configs/{name}") => configs::one, "show a topic config", Topic(DescribeConfigs);
    PUT topic!("/configs/{name}") => configs::set, "set a topic config", Topic(AlterConfigs);
    DELETE topic!("/configs/{name}") => configs::reset, "reset a topic config", Topic(AlterConfigs);
    GET topic!("/partitions") => topics::partitions, "list partitions", Topic(Describe);
    GET topic!("/partitions/{partition}") => topics::partition, "describe a partition", Topic(Describe);
    GET topic!("/partitions/{partition}/offset") => topics::offsets, "list offsets", Topic(Describe);
    GET topic!("/partitions/{partition}/reassignment") => topics::reassignments, "list reassignments", Cluster(Describe),
        and("DESCRIBE on the topic; `-` shows only such topics");
    GET topic!("/partitions/{partition}/replicas") => topics::replicas, "list replicas", Topic(Describe);
    GET topic!("/partitions/{partition}/replicas/{broker}") => topics::replica, "describe a replica", Topic(Describe);
    GET topic!("/records") => stream::records, "consume", Topic(Read), and("DESCRIBE on a subject to decode its schemas");
    POST topic!("/records") => v3::produce::produce, "produce", Topic(Write), and(TO_PRODUCE), quiet();
}

/// The routes of the enabled versions.
pub(crate) fn router(config: &RestConfig) -> Router<Arc<Shared>> {
    let mut router = Router::new();
    if config.serves_v2 {
        let routes = matching(|path| !v3::has(path));
        router = router.merge(routes.layer(axum::middleware::from_fn(v2::label)));
    }
    if config.serves_v3 {
        router = router.merge(matching(v3::has));
    }
    router
}

/// Clients rely on Java's tolerance of a slash at the end.
fn matching(is_wanted: fn(&str) -> bool) -> Router<Arc<Shared>> {
    let wanted = ROUTES.iter().zip(handlers()).filter(|(route, _)| is_wanted(route.path));
    wanted.fold(Router::new(), |router, (route, handler)| match route.path {
        "/" => router.route("/", handler),
        path => router.route(&format!("{path}/"), handler.clone()).route(path, handler),
    })
}
