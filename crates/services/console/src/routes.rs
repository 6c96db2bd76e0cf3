//! The permission that each call needs, and the names that it has in the audit log. A call without a row gets no route.
//!
//! A console with one identity for all callers checks these permissions. With the login form the brokers check them.

use headwater_http::Need::{Cluster, Connector, Group, Handler, Login, Subject, Topic};
use headwater_http::Operation::{
    Alter, AlterConfigs, Create, Delete, Describe, DescribeConfigs, Read, Write,
};
use headwater_http::{Need, Route};

/// The parts of an input that the audit log shows, as labels with JSON pointers. None may hold a secret. The first one
/// names the resource of the route's permission.
pub(crate) type Object = &'static [(&'static str, &'static str)];

const NONE: Object = &[];
const TOPIC_NAME: Object = &[("topic", "/name")];
const TOPIC: Object = &[("topic", "/topic")];
const GROUP_NAME: Object = &[("group", "/name")];
const OFFSETS: Object = &[("group", "/group"), ("topic", "/topic")];
const SETTING: Object =
    &[("topic", "/owner/topic"), ("broker", "/owner/broker"), ("setting", "/name")];
const BROKER: Object = &[("broker", "/broker")];
const ACLS: Object = &[("ACLs", "")];
const USER: Object = &[("user", "/name")];
const SUBJECT: Object = &[("subject", "/subject")];
const DRAFT: Object = &[("connector", "/config/name"), ("replaces", "/replaces")];

const FILTERED: Need = Handler("shows only the topics and groups with DESCRIBE");
const OF_REGISTRY: Need = Handler("as at the registry");
const OF_CONNECT: Need = Handler("as at Connect");
const OF_SQL: Need = Handler("as at the SQL server");

macro_rules! table {
    ($($method:literal $name:literal, $action:literal, $need:expr, $object:expr $(, $also:literal)?;)*) => {
        /// The calls of the console's pages.
        pub const ROUTES: &[Route] =
            &[$(Route::new($method, concat!("/api/", $name), $action, $need)$(.and($also))?),*];
        const OBJECTS: &[Object] = &[$($object),*];
    };
}

table! {
    "POST" "session.login", "log in", Login, NONE;
    "POST" "session.logout", "log out", Login, NONE;
    "POST" "session.sso", "begin single sign-on", Login, NONE;
    "POST" "session.callback", "finish single sign-on", Login, NONE;
    "POST" "about", "show the console's settings", Login, NONE;
    "POST" "permissions.check", "check one's own permissions", Login, NONE;
    "POST" "cluster.id", "show the cluster's id", Login, NONE;
    "POST" "cluster.health", "check the cluster's health", Cluster(Describe), NONE;
    "POST" "cluster.overview", "show the overview", FILTERED, NONE;
    "POST" "history.cluster", "show rates and lag", FILTERED, NONE;
    "POST" "flow", "show the flow", FILTERED, NONE;

    "POST" "topics.list", "list topics", FILTERED, NONE;
    "POST" "topics.describe", "describe a topic", Topic(Describe), TOPIC_NAME;
    "POST" "topics.partitions", "list a topic's partitions", Topic(Describe), TOPIC_NAME;
    "POST" "topics.table", "show a topic's Iceberg table", Topic(DescribeConfigs), TOPIC_NAME;
    "POST" "topics.readers", "list a topic's groups", Topic(Describe), TOPIC_NAME, "shows only the groups with DESCRIBE";
    "POST" "topics.create", "create a topic", Topic(Create), TOPIC_NAME;
    "POST" "topics.grow", "add partitions", Topic(Alter), TOPIC_NAME;
    "POST" "topics.delete", "delete a topic", Topic(Delete), TOPIC_NAME;
    "POST" "topics.preview_empty", "preview a deletion of records", Topic(Describe), TOPIC;
    "POST" "topics.empty", "delete records", Topic(Delete), &[("topic", "/topic"), ("partitions", "/partitions")];
    "POST" "settings.list", "list settings", Handler("DESCRIBE_CONFIGS on the topic, or on the cluster for a broker"),
        &[("topic", "/topic"), ("broker", "/broker")];
    "POST" "settings.alter", "change a setting", Handler("ALTER_CONFIGS on the topic, or on the cluster for a broker"), SETTING;

    "POST" "records", "read records", Topic(Read), TOPIC;
    "POST" "records/live", "read records", Topic(Read), TOPIC;
    "POST" "records/one", "read a record", Topic(Read), TOPIC;
    "GET" "records/download", "download records", Topic(Read), TOPIC;
    "POST" "records/export", "download records", Topic(Read), &[("topic", "/query/topic")];
    "POST" "records/messages", "list the messages of .proto files", Topic(Read), TOPIC;
    "POST" "records/subjects", "list subjects for a record", Topic(Describe), TOPIC_NAME, "as at the registry";
    "POST" "records/schema-id", "choose a schema for a record", Topic(Describe), TOPIC, "as at the registry";
    "POST" "records/sample", "make a sample record", Topic(Describe), TOPIC, "as at the registry";
    "POST" "records/produce", "produce a record", Topic(Write), TOPIC;
    "POST" "records/resend", "resend records", Topic(Read),
        &[("topic", "/topic"), ("target", "/target"), ("records", "/records")], "WRITE on the target topic";

    "POST" "groups.list", "list groups", FILTERED, NONE;
    "POST" "groups.describe", "describe a group", Group(Describe), GROUP_NAME, "shows only the topics with DESCRIBE";
    "POST" "groups.delete", "delete a group", Group(Delete), GROUP_NAME;
    "POST" "groups.delete_offsets", "delete offsets", Group(Delete), OFFSETS, "READ on the topic";
    "POST" "groups.preview_reset", "preview a reset of offsets", Group(Describe), OFFSETS, "DESCRIBE on the topics";
    "POST" "groups.reset", "reset offsets", Group(Read), OFFSETS, "READ on the topics";
    "POST" "transactions.open", "list open transactions", Handler("shows only the transactional ids with DESCRIBE"), NONE;
    "POST" "transactions.hanging", "list hanging transactions", Handler("shows only the topics with READ"), NONE;

    "POST" "brokers.list", "list brokers", Cluster(Describe), NONE;
    "POST" "brokers.quorum", "describe the quorum", Cluster(Describe), NONE;
    "POST" "balancer.status", "describe the balancer", Cluster(Describe), NONE, "shows only the topics with DESCRIBE";
    "POST" "balancer.preview", "preview the loss of brokers", Cluster(Describe), NONE,
        "shows only the topics with DESCRIBE. With the login form, also DESCRIBE_CONFIGS on the cluster";
    "POST" "moves.list", "list reassignments", Cluster(Describe), NONE;
    "POST" "moves.cancel", "cancel reassignments", Cluster(Alter), NONE;
    "POST" "moves.unthrottle", "remove the throttle", Cluster(Alter), NONE;
    "POST" "reassign.plan", "preview a reassignment", Cluster(Describe), TOPIC, "DESCRIBE on the topic";
    "POST" "reassign.start", "reassign partitions", Cluster(Alter),
        &[("topic", "/topic"), ("partitions", "/partitions"), ("to", "/to")], "DESCRIBE on the topic";
    "POST" "leaders.plan", "preview a leader election", Cluster(Describe), TOPIC, "DESCRIBE on the topic";
    "POST" "leaders.elect", "elect leaders", Cluster(Alter),
        &[("topic", "/topic"), ("partitions", "/partitions"), ("unclean", "/is_unclean")], "DESCRIBE on the topic";
    "POST" "drain.plan", "preview a drain", Cluster(Describe), BROKER;
    "POST" "drain.start", "drain a broker", Cluster(Alter), BROKER;
    "POST" "drain.list", "list one's own drains", Login, NONE;
    "POST" "mirrors.list", "list mirrors", Cluster(Describe), NONE,
        "shows only the topics with DESCRIBE, and the text of findings only with ALTER on the cluster and DESCRIBE on all topics";

    "POST" "acls.list", "list ACLs", Cluster(Describe), NONE;
    "POST" "acls.add", "add ACLs", Cluster(Alter), ACLS;
    "POST" "acls.remove", "remove an ACL", Cluster(Alter), ACLS;
    "POST" "users.list", "list users", Cluster(Describe), NONE;
    "POST" "users.set", "set a password", Cluster(Alter), USER;
    "POST" "users.delete", "delete a user", Cluster(Alter), USER;
    "POST" "quotas.list", "list quotas", Cluster(DescribeConfigs), NONE;
    "POST" "quotas.set", "set a quota", Cluster(AlterConfigs), &[("quota", "/quota")];
    "POST" "rules.list", "list the rules for topics", Cluster(DescribeConfigs), NONE, "checks only the topics with DESCRIBE_CONFIGS";

    "POST" "schemas.list", "list subjects", OF_REGISTRY, NONE;
    "POST" "schemas.subject", "describe a subject", Subject(Describe), &[("subject", "/name")];
    "POST" "schemas.version", "read a schema", Subject(Describe), SUBJECT;
    "POST" "schemas.check", "check a schema", Subject(Describe), SUBJECT;
    "POST" "schemas.register", "register a schema", Subject(Write), SUBJECT;
    "POST" "schemas.set_level", "set a compatibility level", OF_REGISTRY, &[("subject", "/subject"), ("level", "/level")];
    "POST" "schemas.delete", "delete a subject", Subject(Delete), SUBJECT;

    "POST" "connectors.list", "list connectors", OF_CONNECT, NONE;
    "POST" "connectors.describe", "describe a connector", Connector(DescribeConfigs), &[("connector", "/name")], "DESCRIBE on it";
    "POST" "connectors.offsets", "list a connector's offsets", Connector(DescribeConfigs), &[("connector", "/name")];
    "POST" "connectors.control", "control a connector", OF_CONNECT, &[("connector", "/name"), ("verb", "/verb")];
    "POST" "connectors.plugins", "list plugins", OF_CONNECT, NONE;
    "POST" "connectors.form", "describe a plugin", OF_CONNECT, &[("plugin", "/name")];
    "POST" "connectors.check", "check a connector", OF_CONNECT, DRAFT;
    "POST" "connectors.save", "save a connector", OF_CONNECT, DRAFT;

    "POST" "sql.catalogue", "list streams, tables and queries", OF_SQL, NONE;
    "POST" "sql.words", "list functions", OF_SQL, NONE;
    "POST" "sql.run", "run a statement", OF_SQL, NONE;
}

/// The row of a call.
pub(crate) fn find(name: &str) -> Option<(&'static Route, Object)> {
    let mut rows = ROUTES.iter().zip(OBJECTS.iter().copied());
    rows.find(|(route, _)| route.path.strip_prefix("/api/") == Some(name))
}
