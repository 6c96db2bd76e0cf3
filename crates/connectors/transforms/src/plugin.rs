//! The table of classes, and the traits of transforms and predicates.

use crate::data::Side;
use crate::debezium::{document, logical, mongo_outbox, outbox, row};
use crate::error::Result;
use crate::kafka::{
    cast, extract, flatten, headers, insert, mask, predicates, replace, route, schema_metadata,
    timestamp,
};
use crate::tombstone;
use headwater_connector::{ByteString, Finding, Kind, Record, Setting, Settings};

pub(crate) trait Transform: Send + Sync {
    /// Changes `record`, and says whether it goes on.
    fn apply(&mut self, record: &mut Record) -> Result<bool>;
}

pub(crate) type Predicate = Box<dyn Fn(&Record) -> bool + Send + Sync>;

/// A transform, or the setting that is wrong. The finding's name has no prefix yet.
pub(crate) type Built = Result<Box<dyn Transform>, Finding>;

#[derive(Clone, Copy, Debug)]
pub(crate) enum Build {
    Whole(fn(&Settings) -> Built),
    Sided(fn(&Settings, Side) -> Built, Side),
    Predicate(fn(&Settings) -> Result<Predicate, Finding>),
}

/// A class of transform or of predicate.
#[derive(Clone, Copy, Debug)]
pub struct Plugin {
    /// Java's name of the class.
    pub class: &'static str,
    /// Whether it belongs in `predicates`, and not in `transforms`.
    pub is_predicate: bool,
    /// Its settings, without the prefix.
    pub settings: &'static [Setting],
    /// It filters or masks, so an unknown setting is an error.
    pub(crate) is_strict: bool,
    pub(crate) build: Build,
}

impl Plugin {
    const fn new(class: &'static str, settings: &'static [Setting], build: Build) -> Self {
        let is_predicate = matches!(build, Build::Predicate(_));
        Self { class, is_predicate, settings, is_strict: false, build }
    }

    /// Whether it makes or changes a record's key.
    pub(crate) fn writes_key(&self) -> bool {
        self.class.ends_with("$Key") || self.class.ends_with(".ValueToKey")
    }

    const fn strict(self) -> Self {
        Self { is_strict: true, ..self }
    }
}

macro_rules! kafka {
    ($class:literal, $settings:expr, $build:path) => {
        kafka!(@ $class, $settings, Build::Whole($build))
    };
    ($class:literal, $settings:expr, $build:path, Predicate) => {
        kafka!(@ concat!("predicates.", $class), $settings, Build::Predicate($build))
    };
    ($class:literal, $settings:expr, $build:path, $side:ident) => {
        kafka!(@ concat!($class, "$", stringify!($side)), $settings, Build::Sided($build, Side::$side))
    };
    (@ $class:expr, $settings:expr, $build:expr) => {
        Plugin::new(concat!("org.apache.kafka.connect.transforms.", $class), $settings, $build)
    };
}

static PLUGINS: &[Plugin] = &[
    kafka!("Cast", cast::SETTINGS, cast::build, Key),
    kafka!("Cast", cast::SETTINGS, cast::build, Value),
    kafka!("DropHeaders", headers::DROP, headers::drop).strict(),
    kafka!("ExtractField", extract::FIELD_SETTINGS, extract::field, Key),
    kafka!("ExtractField", extract::FIELD_SETTINGS, extract::field, Value),
    kafka!("Filter", &[], predicates::filter).strict(),
    kafka!("Flatten", flatten::SETTINGS, flatten::build, Key),
    kafka!("Flatten", flatten::SETTINGS, flatten::build, Value),
    kafka!("HeaderFrom", headers::FROM, headers::from, Key),
    kafka!("HeaderFrom", headers::FROM, headers::from, Value),
    kafka!("HoistField", insert::HOIST, insert::hoist, Key),
    kafka!("HoistField", insert::HOIST, insert::hoist, Value),
    kafka!("InsertField", insert::SETTINGS, insert::build, Key),
    kafka!("InsertField", insert::SETTINGS, insert::build, Value),
    kafka!("InsertHeader", headers::INSERT, headers::insert),
    kafka!("MaskField", mask::SETTINGS, mask::build, Key).strict(),
    kafka!("MaskField", mask::SETTINGS, mask::build, Value).strict(),
    kafka!("RegexRouter", route::BY_REGEX, route::by_regex),
    kafka!("ReplaceField", replace::SETTINGS, replace::build, Key).strict(),
    kafka!("ReplaceField", replace::SETTINGS, replace::build, Value).strict(),
    kafka!("SetSchemaMetadata", schema_metadata::SETTINGS, schema_metadata::build, Key),
    kafka!("SetSchemaMetadata", schema_metadata::SETTINGS, schema_metadata::build, Value),
    kafka!("TimestampConverter", timestamp::SETTINGS, timestamp::build, Key),
    kafka!("TimestampConverter", timestamp::SETTINGS, timestamp::build, Value),
    kafka!("TimestampRouter", route::BY_TIME, route::by_time),
    kafka!("ValueToKey", extract::KEY_SETTINGS, extract::key),
    Plugin::new(
        "io.debezium.transforms.ExtractNewRecordState",
        row::SETTINGS,
        Build::Whole(row::build),
    ),
    Plugin::new(
        "io.debezium.transforms.outbox.EventRouter",
        outbox::SETTINGS,
        Build::Whole(outbox::build),
    ),
    Plugin::new(
        "io.debezium.connector.mongodb.transforms.ExtractNewDocumentState",
        document::SETTINGS,
        Build::Whole(document::build),
    ),
    Plugin::new(
        "io.debezium.connector.mongodb.transforms.outbox.MongoEventRouter",
        mongo_outbox::SETTINGS,
        Build::Whole(mongo_outbox::build),
    ),
    Plugin::new(
        "io.debezium.transforms.ByLogicalTableRouter",
        logical::BY_TABLE,
        Build::Whole(logical::by_table),
    ),
    Plugin::new(
        "io.debezium.transforms.ToLogicalTopicRouter",
        logical::TO_TOPIC,
        Build::Whole(logical::to_topic),
    ),
    Plugin::new(
        "io.confluent.connect.transforms.TombstoneHandler",
        tombstone::SETTINGS,
        Build::Whole(tombstone::build),
    )
    .strict(),
    kafka!("HasHeaderKey", predicates::HEADER, predicates::has_header, Predicate).strict(),
    kafka!("RecordIsTombstone", &[], predicates::is_tombstone, Predicate).strict(),
    kafka!("TopicNameMatches", predicates::TOPIC, predicates::topic_matches, Predicate).strict(),
];

/// All transforms and predicates.
pub fn plugins() -> &'static [Plugin] {
    PLUGINS
}

pub(crate) const WITH_DEFAULTS: Setting = Setting::new(
    "replace.null.with.default",
    Kind::Boolean,
    "An optional field's default replaces its null. For keys the default is `true`.",
)
.or("false");

/// The value of a setting for which an empty text differs from none.
pub(crate) fn maybe_empty(settings: &Settings, setting: Setting) -> Option<&str> {
    settings.given().get(setting.name).map(|text| text.trim()).or(setting.default)
}

/// The items of a list that needs at least one.
pub(crate) fn names(settings: &Settings, setting: Setting) -> Result<Vec<ByteString>, Finding> {
    let names: Vec<_> = settings.list(setting).into_iter().map(ByteString::from).collect();
    if names.is_empty() { Err(Finding::new(setting.name, "the list is empty")) } else { Ok(names) }
}
