//! The tables of settings of MongoDB's sink and of Debezium's.

use headwater_connector::{Kind, Setting, Settings, Syntax};
use headwater_mongodb::login::NO_STORES;
use headwater_mongodb::settings::LOGIN;
use std::sync::LazyLock;

/// The full name of one of the original's classes, or a list of them.
macro_rules! class {
    ($package:literal, [$($name:literal),*]) => { &[$(class!($package, $name)),*] };
    ($package:literal, $name:literal) => {
        concat!("com.mongodb.kafka.connect.sink.", $package, ".", $name)
    };
}

/// The last part of the class that a setting names.
pub(crate) fn class_name(settings: &Settings, setting: Setting) -> &str {
    settings.text(setting).rsplit('.').next().unwrap_or_default()
}

/// The first of these settings whose value is not its default.
pub(crate) fn first_changed(settings: &Settings, all: &[Setting]) -> Option<&'static str> {
    all.iter().find(|it| settings.get(**it) != it.default).map(|it| it.name)
}

const fn count(name: &'static str, doc: &'static str) -> Setting {
    Setting::new(name, Kind::Int, doc).between(0, i32::MAX as i64).or("0")
}

const fn projection(name: &'static str, doc: &'static str) -> Setting {
    Setting::text(name, doc).one_of(&["none", "AllowList", "BlockList", "WhiteList", "BlackList"])
}

const NO_CLASSES: &str = "the worker runs no Java classes";

pub(crate) const URI: Setting = Setting::new(
    "connection.uri",
    Kind::Password,
    "The servers, as in `mongodb://db:27017/?replicaSet=rs0`. It may hold the login and the options for TLS.",
)
.required();
pub(crate) const OVERRIDE: Setting = Setting::text(
    "topic.override.*",
    "A setting for one topic, as in `topic.override.orders.collection`. The connection is the same for all.",
);
pub(crate) const DATABASE: Setting =
    Setting::text("database", "The database. It is required, unless each topic overrides it.");
pub(crate) const COLLECTION: Setting =
    Setting::text("collection", "The collection. The default is the topic's name.");
pub(crate) const MAPPER: Setting = Setting::text(
    "namespace.mapper",
    "With `FieldPathNamespaceMapper`, fields of a record name its database and its collection.",
)
.one_of(class!("namespace.mapping", ["DefaultNamespaceMapper", "FieldPathNamespaceMapper"]))
.or(class!("namespace.mapping", "DefaultNamespaceMapper"));
pub(crate) const KEY_DATABASE: Setting =
    Setting::text("namespace.mapper.key.database.field", "The key's field with the database.");
pub(crate) const KEY_COLLECTION: Setting =
    Setting::text("namespace.mapper.key.collection.field", "The key's field with the collection.");
pub(crate) const VALUE_DATABASE: Setting =
    Setting::text("namespace.mapper.value.database.field", "The value's field with the database.");
pub(crate) const VALUE_COLLECTION: Setting = Setting::text(
    "namespace.mapper.value.collection.field",
    "The value's field with the collection.",
);
pub(crate) const STRICT_MAPPER: Setting = Setting::flag(
    "namespace.mapper.error.if.invalid",
    "Rejects a record without such a field. Otherwise `database` and `collection` apply to it.",
);
pub(crate) const ID_STRATEGY: Setting =
    Setting::text("document.id.strategy", "The origin of `_id`.")
        .one_of(class!(
            "processor.id.strategy",
            [
                "BsonOidStrategy",
                "UuidStrategy",
                "KafkaMetaDataStrategy",
                "FullKeyStrategy",
                "ProvidedInKeyStrategy",
                "ProvidedInValueStrategy",
                "UuidProvidedInKeyStrategy",
                "UuidProvidedInValueStrategy",
                "PartialKeyStrategy",
                "PartialValueStrategy"
            ]
        ))
        .or(class!("processor.id.strategy", "BsonOidStrategy"));
pub(crate) const OVERWRITE_ID: Setting = Setting::flag(
    "document.id.strategy.overwrite.existing",
    "The strategy also replaces an `_id` that the value has.",
);
pub(crate) const UUID_FORMAT: Setting =
    Setting::text("document.id.strategy.uuid.format", "The type of the ids of `UuidStrategy`.")
        .one_of(&["string", "binary"])
        .or("string");
pub(crate) const ID_KEY_TYPE: Setting = projection(
    "document.id.strategy.partial.key.projection.type",
    "The kind of list for `PartialKeyStrategy`. The default is `key.projection.type`.",
);
pub(crate) const ID_KEY_LIST: Setting = Setting::list(
    "document.id.strategy.partial.key.projection.list",
    "Its fields. The default is `key.projection.list`.",
)
.of(Syntax::Wildcard);
pub(crate) const ID_VALUE_TYPE: Setting = projection(
    "document.id.strategy.partial.value.projection.type",
    "The kind of list for `PartialValueStrategy`. The default is `value.projection.type`.",
);
pub(crate) const ID_VALUE_LIST: Setting = Setting::list(
    "document.id.strategy.partial.value.projection.list",
    "Its fields. The default is `value.projection.list`.",
)
.of(Syntax::Wildcard);
pub(crate) const STRATEGY: Setting =
    Setting::text("writemodel.strategy", "The write for a record with a value.")
        .one_of(class!(
            "writemodel.strategy",
            [
                "DefaultWriteModelStrategy",
                "ReplaceOneDefaultStrategy",
                "InsertOneDefaultStrategy",
                "UpdateOneDefaultStrategy",
                "UpdateOneTimestampsStrategy",
                "ReplaceOneBusinessKeyStrategy",
                "UpdateOneBusinessKeyTimestampStrategy",
                "DeleteOneDefaultStrategy",
                "DeleteOneBusinessKeyStrategy",
                "DeleteOneTombstoneBusinessKeyStrategy"
            ]
        ))
        .or(class!("writemodel.strategy", "DefaultWriteModelStrategy"));
pub(crate) const DELETES: Setting = Setting::flag(
    "delete.on.null.values",
    "A tombstone deletes the document of its key. Otherwise it is rejected.",
);
pub(crate) const DELETE_STRATEGY: Setting =
    Setting::text("delete.writemodel.strategy", "The write for a tombstone.")
        .one_of(class!(
            "writemodel.strategy",
            ["DeleteOneDefaultStrategy", "DeleteOneTombstoneBusinessKeyStrategy"]
        ))
        .or(class!("writemodel.strategy", "DeleteOneDefaultStrategy"));
pub(crate) const CHAIN: Setting = Setting::list(
    "post.processor.chain",
    "The classes that change a document before it is written, in their order.",
)
.or(class!("processor", "DocumentIdAdder"));
pub(crate) const KEY_TYPE: Setting =
    projection("key.projection.type", "The kind of list for the key.").or("none");
pub(crate) const KEY_LIST: Setting =
    Setting::list("key.projection.list", "The fields that a key projector keeps or removes.")
        .of(Syntax::Wildcard);
pub(crate) const VALUE_TYPE: Setting =
    projection("value.projection.type", "The kind of list for the value.").or("none");
pub(crate) const VALUE_LIST: Setting =
    Setting::list("value.projection.list", "The fields that a value projector keeps or removes.")
        .of(Syntax::Wildcard);
pub(crate) const RENAME_MAPPING: Setting = Setting::text(
    "field.renamer.mapping",
    "For `RenameByMapping`: a JSON array of objects with `oldName`, such as `value.a`, and `newName`.",
)
.or("[]");
pub(crate) const RENAME_REGEXP: Setting = Setting::text(
    "field.renamer.regexp",
    "For `RenameByRegExp`: a JSON array of objects with `regexp`, `pattern` and `replace`.",
)
.or("[]");
pub(crate) const HANDLER: Setting = Setting::text(
    "change.data.capture.handler",
    "Applies records as change events of this format.",
)
.one_of(class!(
    "cdc",
    [
        "mongodb.ChangeStreamHandler",
        "debezium.mongodb.ChangeStreamHandler",
        "debezium.mongodb.MongoDbHandler",
        "debezium.rdbms.RdbmsHandler",
        "debezium.rdbms.mysql.MysqlHandler",
        "debezium.rdbms.postgres.PostgresHandler"
    ]
));
pub(crate) const HANDLER_NULLS: Setting = Setting::flag(
    "change.data.capture.handler.remove.null.values",
    "The handler leaves out the fields that are null.",
);
pub(crate) const DEFAULTS: Setting = Setting::flag(
    "replace.null.with.default",
    "An optional field's default replaces its null, except in change events.",
);
pub(crate) const TIME_FIELD: Setting = Setting::text(
    "timeseries.timefield",
    "The field with the time. The task then creates the collection as a time series.",
);
pub(crate) const META_FIELD: Setting =
    Setting::text("timeseries.metafield", "The field that names a series.");
pub(crate) const EXPIRY: Setting = Setting::new(
    "timeseries.expire.after.seconds",
    Kind::Long,
    "The age at which the server deletes a measurement. 0 keeps all.",
)
.between(0, i64::MAX)
.or("0");
pub(crate) const GRANULARITY: Setting =
    Setting::text("timeseries.granularity", "The usual time between two measurements of a series.")
        .one_of(&["seconds", "minutes", "hours"]);
pub(crate) const CONVERT_TIME: Setting = Setting::flag(
    "timeseries.timefield.auto.convert",
    "Turns a number or a text in the time field into a date. A number counts milliseconds, unless its schema names a unit.",
);
pub(crate) const DATE_FORMAT: Setting = Setting::text(
    "timeseries.timefield.auto.convert.date.format",
    "The pattern of that text, as for Java's `DateTimeFormatter`. The default reads ISO 8601.",
);
pub(crate) const BATCH_SIZE: Setting =
    count("max.batch.size", "The most writes in one command. 0 leaves the choice to the task.");
pub(crate) const PAUSE: Setting =
    count("rate.limiting.timeout", "The milliseconds for which the task pauses.");
pub(crate) const PAUSE_EVERY: Setting =
    count("rate.limiting.every.n", "The number of commands between two pauses. 0 never pauses.");
pub(crate) const TOLERANCE: Setting = Setting::text(
    "mongo.errors.tolerance",
    "Overrides `errors.tolerance` for the records that the connector or the server rejects.",
)
.one_of(&["none", "data", "all"])
.also(&["errors.tolerance"]);

/// The settings that a topic may override.
pub(crate) const PER_TOPIC: &[Setting] = &[
    DATABASE,
    COLLECTION,
    MAPPER,
    KEY_DATABASE,
    KEY_COLLECTION,
    VALUE_DATABASE,
    VALUE_COLLECTION,
    STRICT_MAPPER,
    ID_STRATEGY,
    OVERWRITE_ID,
    UUID_FORMAT,
    ID_KEY_TYPE,
    ID_KEY_LIST,
    ID_VALUE_TYPE,
    ID_VALUE_LIST,
    STRATEGY,
    DELETES,
    DELETE_STRATEGY,
    CHAIN,
    KEY_TYPE,
    KEY_LIST,
    VALUE_TYPE,
    VALUE_LIST,
    RENAME_MAPPING,
    RENAME_REGEXP,
    HANDLER,
    HANDLER_NULLS,
    DEFAULTS,
    TIME_FIELD,
    META_FIELD,
    EXPIRY,
    GRANULARITY,
    CONVERT_TIME,
    DATE_FORMAT,
    BATCH_SIZE,
    PAUSE,
    PAUSE_EVERY,
    TOLERANCE,
    Setting::refused("field.value.transformer*", NO_CLASSES),
    Setting::ignored("timeseries.timefield.auto.convert.locale.language.tag"),
    Setting::ignored("bulk.write.ordered"),
    Setting::ignored("mongo.errors.log.enable").also(&["errors.log.enable"]),
    Setting::ignored("max.num.retries"),
    Setting::ignored("retries.defer.timeout"),
];

const CONNECTION: &[Setting] = &[
    Setting::refused("connection.ssl.*store", NO_STORES),
    Setting::refused("mongo.custom.auth.mechanism.enable", NO_CLASSES).or("false"),
    Setting::refused("csfle.enabled", "the client cannot encrypt fields").or("false"),
    Setting::ignored("connection.ssl.*Password"),
    Setting::ignored("server.api.*"),
    Setting::ignored("provider"),
];

pub(crate) static TABLE: LazyLock<Vec<Setting>> =
    LazyLock::new(|| [&[URI, OVERRIDE], PER_TOPIC, CONNECTION].concat());

pub(crate) const SINK_DATABASE: Setting =
    Setting::text("sink.database", "The database.").required();
pub(crate) const NAME_FORMAT: Setting = Setting::text(
    "collection.name.format",
    "The collection. `${topic}` is the topic with `_` for each dot, and `${source.table}` is that field of the event.",
)
.also(&["table.name.format"])
.or("${topic}");
pub(crate) const DEBEZIUM_BATCH_SIZE: Setting = count("batch.size", BATCH_SIZE.doc);

const DEBEZIUM: &[Setting] = &[
    SINK_DATABASE,
    NAME_FORMAT,
    DEBEZIUM_BATCH_SIZE,
    Setting::refused("collection.naming.strategy", NO_CLASSES)
        .also(&["table.naming.strategy"])
        .or("io.debezium.sink.naming.DefaultCollectionNamingStrategy"),
    Setting::refused("column.naming.strategy", NO_CLASSES)
        .or("io.debezium.sink.naming.DefaultColumnNamingStrategy"),
    Setting::refused("field.*.list", "use column.exclude.list in the source"),
    Setting::refused("delete.enabled", "the connector always applies deletes").or("true"),
    Setting::refused("truncate.enabled", "the connector rejects truncate events").or("false"),
    Setting::refused("primary.key.mode", "_id is always the record's key").or("record_key"),
    Setting::refused("primary.key.fields", "_id is always the record's whole key"),
];

pub(crate) static DEBEZIUM_TABLE: LazyLock<Vec<Setting>> =
    LazyLock::new(|| [LOGIN, DEBEZIUM].concat());
