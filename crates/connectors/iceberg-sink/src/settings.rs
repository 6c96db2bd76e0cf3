//! The table of settings.

use headwater_connector::internal::BUILT_IN_CATALOG;
use headwater_connector::{Kind, Properties, Setting, Settings};

/// The settings below `iceberg.catalog.`, without that prefix.
pub(crate) fn catalog_properties(settings: &Settings) -> Properties {
    let given = settings.given().iter().filter(|it| !it.1.trim().is_empty());
    let own =
        given.filter_map(|(name, it)| Some((name.strip_prefix("iceberg.catalog.")?, it.trim())));
    own.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
}

const fn secret(name: &'static str, doc: &'static str) -> Setting {
    Setting::new(name, Kind::Password, doc)
}

pub(crate) const APPENDS_ONLY: &str = "the sink only appends; apply the changes with MERGE";
const NO_JAVA: &str = "the worker loads no Java class";

pub(crate) const TABLES: Setting =
    Setting::list("iceberg.tables", "The tables, each as `NAMESPACE.NAME`.");
pub(crate) const DYNAMIC: Setting = Setting::flag(
    "iceberg.tables.dynamic-enabled",
    "The route field names each record's table, in lower case.",
);
pub(crate) const ROUTE_FIELD: Setting = Setting::text(
    "iceberg.tables.route-field",
    "The field that chooses the tables. Without it each table gets each record.",
);
pub(crate) const ROUTE_REGEX: Setting = Setting::text(
    "iceberg.table.*.route-regex",
    "The table gets the records whose route field matches.",
);
pub(crate) const BRANCH: Setting =
    Setting::text("iceberg.tables.default-commit-branch", "The branch that gets the commits.")
        .or("main");
pub(crate) const TABLE_BRANCH: Setting =
    Setting::text("iceberg.table.*.commit-branch", "The same for one table.");
pub(crate) const PARTITION_BY: Setting = Setting::text(
    "iceberg.tables.default-partition-by",
    "The partitioning of new tables, such as `region, day(time), bucket(id, 16)`.",
);
pub(crate) const TABLE_PARTITION_BY: Setting =
    Setting::text("iceberg.table.*.partition-by", "The same for one table.");
pub(crate) const AUTO_CREATE: Setting =
    Setting::flag("iceberg.tables.auto-create-enabled", "Creates missing tables and namespaces.");
pub(crate) const CREATE_PROPERTIES: Setting =
    Setting::text("iceberg.tables.auto-create-props.*", "A property of new tables.");
pub(crate) const WRITE_PROPERTIES: Setting =
    Setting::text("iceberg.tables.write-props.*", "Overrides a table's property for this sink.");
pub(crate) const EVOLVE: Setting = Setting::flag(
    "iceberg.tables.evolve-schema-enabled",
    "Adds columns, widens types and makes columns optional. Otherwise fields without a column are left out.",
);
pub(crate) const EXACT: Setting = Setting::flag(
    "iceberg.tables.exact-values",
    "A value that does not fit its column exactly gets a further column, as in a topic's table. It implies schema evolution.",
);
pub(crate) const FORCE_OPTIONAL: Setting =
    Setting::flag("iceberg.tables.schema-force-optional", "All new columns are optional.");
pub(crate) const ANY_CASE: Setting = Setting::flag(
    "iceberg.tables.schema-case-insensitive",
    "A field matches a column whose name has another case.",
);
pub(crate) const USE_DEFAULTS: Setting = Setting::flag(
    "iceberg.tables.replace-null-with-default",
    "An optional field's default replaces its null.",
);
pub(crate) const LAYOUT: Setting = Setting::text(
    "iceberg.tables.record-layout",
    "`envelope` adds the column `_kafka` with partition, offset, timestamp, key and headers, and keeps tombstones.",
)
.or("value")
.one_of(&["value", "envelope"]);
pub(crate) const UPSERT: Setting =
    Setting::flag("iceberg.tables.upsert-mode-enabled", "It must be `false`.");
pub(crate) const INTERVAL: Setting =
    Setting::new("iceberg.control.commit.interval-ms", Kind::Int, "The time between commits.")
        .or("300000")
        .between(1, i32::MAX as i64);
pub(crate) const TIMEOUT: Setting = Setting::new(
    "iceberg.control.commit.timeout-ms",
    Kind::Int,
    "The longest wait for an answer of the catalog.",
)
.or("30000")
.between(1, i32::MAX as i64);
pub(crate) const MEMORY: Setting = Setting::new(
    "iceberg.memory.bytes",
    Kind::Long,
    "The memory for the open files of all Iceberg tasks of a worker.",
)
.or("50331648")
.between(1 << 20, 1 << 40);

pub(crate) const URI: Setting = Setting::text(
    "iceberg.catalog.uri",
    "The URL of the REST catalog. A connector that you create needs it.",
);
pub(crate) const TYPE: Setting = Setting::text(
    "iceberg.catalog.type",
    "The kind of catalog. Only the worker sets `headwater`, the built-in catalog.",
)
.one_of(&["rest", BUILT_IN_CATALOG]);
pub(crate) const BASE_LOCATION: Setting = Setting::text(
    "iceberg.catalog.base-location",
    "New tables go to `NAMESPACE/NAME` below it, if neither the catalog nor the namespace gives a location.",
);
pub(crate) const MIN_AGE: Setting = Setting::new(
    "iceberg.catalog.cleanup.min-age-ms",
    Kind::Long,
    "The built-in catalog removes a file only after it has been unused so long.",
)
.or("3600000")
.between(0, i64::MAX);
pub(crate) const WAREHOUSE: Setting =
    Setting::text("iceberg.catalog.warehouse", "The warehouse to ask the catalog for.");
pub(crate) const HEADERS: Setting =
    secret("iceberg.catalog.header.*", "A header of each request to the catalog.");
pub(crate) const AUTH_TYPE: Setting = Setting::text(
    "iceberg.catalog.rest.auth.type",
    "The kind of login. By default the other settings decide.",
)
.one_of(&["none", "oauth2", "sigv4"]);
pub(crate) const TOKEN: Setting = secret("iceberg.catalog.token", "A bearer token.");
pub(crate) const CREDENTIAL: Setting =
    secret("iceberg.catalog.credential", "`CLIENT_ID:SECRET` for OAuth.");
pub(crate) const OAUTH_URI: Setting = Setting::text(
    "iceberg.catalog.oauth2-server-uri",
    "The URL that gives tokens. The default is the catalog's `v1/oauth/tokens`.",
);
pub(crate) const SCOPE: Setting =
    Setting::text("iceberg.catalog.scope", "The scope of the token.").or("catalog");
pub(crate) const AUDIENCE: Setting = Setting::text("iceberg.catalog.audience", "Its audience.");
pub(crate) const RESOURCE: Setting = Setting::text("iceberg.catalog.resource", "Its resource.");
pub(crate) const SIGV4: Setting =
    Setting::flag("iceberg.catalog.rest.sigv4-enabled", "Signs the requests for AWS.");
pub(crate) const SIGNING_NAME: Setting = Setting::text(
    "iceberg.catalog.rest.signing-name",
    "The service in the signature, such as `glue` or `s3tables`.",
)
.or("execute-api");
pub(crate) const SIGNING_REGION: Setting = Setting::text(
    "iceberg.catalog.rest.signing-region",
    "The region in the signature. The default is that of the files.",
);
pub(crate) const SIGNING_KEY: Setting = secret(
    "iceberg.catalog.rest.access-key-id",
    "The key that signs. Without it the worker's environment logs in.",
);
pub(crate) const SIGNING_SECRET: Setting =
    secret("iceberg.catalog.rest.secret-access-key", "Its secret.");
pub(crate) const SIGNING_TOKEN: Setting =
    secret("iceberg.catalog.rest.session-token", "The token of a temporary key.");
pub(crate) const AUTHORITY: Setting = Setting::text(
    "iceberg.catalog.ssl.truststore.certificates",
    "The only authorities to trust for the catalog, in PEM. By default the system's are trusted.",
);
pub(crate) const KEY_ID: Setting = secret(
    "iceberg.catalog.s3.access-key-id",
    "The key for the files. Without it the catalog's keys count, and then the worker's environment.",
);

pub(crate) const SETTINGS: &[Setting] = &[
    TABLES,
    DYNAMIC,
    ROUTE_FIELD,
    ROUTE_REGEX,
    BRANCH,
    TABLE_BRANCH,
    PARTITION_BY,
    TABLE_PARTITION_BY,
    AUTO_CREATE,
    CREATE_PROPERTIES,
    WRITE_PROPERTIES,
    EVOLVE,
    EXACT,
    FORCE_OPTIONAL,
    ANY_CASE,
    USE_DEFAULTS,
    LAYOUT,
    UPSERT,
    INTERVAL,
    TIMEOUT,
    MEMORY,
    TYPE,
    Setting::text("iceberg.catalog.catalog-impl", "The same as a class.")
        .one_of(&["org.apache.iceberg.rest.RESTCatalog"]),
    URI,
    WAREHOUSE,
    BASE_LOCATION,
    MIN_AGE,
    Setting::text("iceberg.catalog.prefix", "The prefix of paths, if the catalog names none."),
    HEADERS,
    AUTH_TYPE,
    TOKEN,
    CREDENTIAL,
    OAUTH_URI,
    SCOPE,
    AUDIENCE,
    RESOURCE,
    SIGV4,
    SIGNING_NAME,
    SIGNING_REGION,
    SIGNING_KEY,
    SIGNING_SECRET,
    SIGNING_TOKEN,
    AUTHORITY,
    Setting::text(
        "iceberg.catalog.client.region",
        "The bucket's region. The default is the worker's `AWS_REGION`, or `us-east-1`.",
    ),
    Setting::text("iceberg.catalog.s3.endpoint", "The S3 server, if it is not Amazon's."),
    Setting::flag("iceberg.catalog.s3.path-style-access", "The bucket stands in the URL's path."),
    KEY_ID,
    secret("iceberg.catalog.s3.secret-access-key", "Its secret."),
    secret("iceberg.catalog.s3.session-token", "The token of a temporary key."),
    Setting::text(
        "iceberg.catalog.s3.ssl.truststore.certificates",
        "The only authorities to trust for S3, in PEM.",
    ),
    Setting::text("iceberg.catalog.s3.sse.type", "The encryption of the files.")
        .one_of(&["none", "s3", "kms", "dsse-kms", "custom"]),
    secret("iceberg.catalog.s3.sse.key", "The id of the KMS key, or the own key in Base64."),
    Setting::text("iceberg.catalog.client.factory", "The class for a role. It is not needed.")
        .one_of(&["org.apache.iceberg.aws.AssumeRoleAwsClientFactory"]),
    Setting::text("iceberg.catalog.client.assume-role.arn", "A role to assume for AWS."),
    secret("iceberg.catalog.client.assume-role.external-id", "Its external id."),
    Setting::text("iceberg.catalog.client.assume-role.session-name", "The name of its session."),
    Setting::text("iceberg.catalog.client.assume-role.region", "The region, with a role."),
    Setting::text("iceberg.catalog.s3.remote-signing-enabled", "The sink signs for itself.")
        .one_of(&["false"]),
    Setting::refused("iceberg.tables.cdc-field", APPENDS_ONLY),
    Setting::refused("iceberg.catalog.client.credentials-provider", NO_JAVA),
    Setting::refused("iceberg.catalog.rest.client.tls.*", NO_JAVA),
    Setting::refused("iceberg.catalog.encryption.*", "use s3.sse.type"),
    Setting::refused("iceberg.catalog.s3.acl", "use a policy of the bucket"),
    Setting::refused("iceberg.catalog.s3.access-grants.*", "give keys or a role"),
    Setting::refused("iceberg.hadoop*", "the sink writes to S3 with iceberg.catalog.s3.*"),
    Setting::ignored("iceberg.catalog"),
    Setting::ignored("iceberg.catalog.io-impl"),
    Setting::ignored("iceberg.catalog.token-refresh-enabled"),
    Setting::ignored("iceberg.catalog.token-exchange-enabled"),
    Setting::ignored("iceberg.tables.default-id-columns"),
    Setting::ignored("iceberg.table.*.id-columns"),
    Setting::ignored("iceberg.control.topic"),
    Setting::ignored("iceberg.control.group-id-prefix"),
    Setting::ignored("iceberg.control.commit.threads"),
    Setting::ignored("iceberg.control.commit.max-consecutive-failures"),
    Setting::ignored("iceberg.connect.group-id"),
    Setting::ignored("iceberg.coordinator*"),
    Setting::ignored("iceberg.kafka.*"),
];
