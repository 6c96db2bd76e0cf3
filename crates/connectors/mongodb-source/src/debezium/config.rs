//! Turns Debezium's settings into a plan for the reader, and into the rules for records.

use super::fields::Rules;
use super::settings::*;
use crate::event::timestamp;
use crate::reader::{Plan, Snapshot};
use crate::stream::{Scope, Split, Watch};
use headwater_connector::internal::Needed;
use headwater_connector::{Finding, Setting, Settings, SourceContext, json};
use headwater_debezium::filter::Filter;
use headwater_debezium::incremental::Signals;
use headwater_debezium::settings::Common;
use headwater_mongodb::parse;
use headwater_mongodb::server::{Fault, Name, Server};
use headwater_mongodb::settings::{duration, login};
use mongodb::bson::{Bson, Document, doc};
use std::collections::BTreeMap;
use std::time::Duration;

pub(super) struct Config {
    pub common: Common,
    pub signals: Signals,
    pub plan: Plan,
    pub databases: Names,
    collections: Names,
    pub rules: Rules,
    needed: Needed,
    /// The filters of the snapshot, by the collection's full name.
    filters: BTreeMap<String, Document>,
}

impl Config {
    pub fn new(settings: &Settings) -> Result<Self, Finding> {
        let (common, signals) = (Common::new(settings)?, Signals::new(settings));
        let plan = Plan {
            login: login(settings)?,
            watch: watch(settings, &common, &signals)?,
            partition: json!({"server_id": *common.prefix}),
            snapshot: match settings.text(SNAPSHOT_MODE) {
                "initial" => Snapshot::Initial,
                "initial_only" => Snapshot::InitialOnly,
                "when_needed" => Snapshot::WhenNeeded,
                "always" => Snapshot::Always,
                _ => Snapshot::Never,
            },
            first_time: u64::try_from(settings.number(START_TIME)).ok().map(timestamp),
            heartbeat: common.heartbeat,
            snapshot_delay: common.snapshot_delay,
            streaming_delay: common.streaming_delay,
        };
        Ok(Self {
            databases: Names::new(settings, DATABASE_INCLUDE, DATABASE_EXCLUDE)?,
            collections: Names::new(settings, COLLECTION_INCLUDE, COLLECTION_EXCLUDE)?,
            rules: Rules::new(settings)?,
            needed: common.needed(1, settings.text(CAPTURE_MODE).contains("update_full")),
            filters: filters(settings)?,
            common,
            signals,
            plan,
        })
    }

    pub async fn captured(&self, server: &Server) -> Result<Vec<Name>, Fault> {
        let allows = |database: &str| self.databases.allows(database);
        let mut names = self.plan.watch.scope.collections(server, &allows).await?;
        names.retain(|name| self.captures(name));
        Ok(names)
    }

    /// Names the topic of a captured collection to the worker.
    pub fn note_topic(&self, context: &dyn SourceContext, name: &Name) {
        context.note_table(&self.common.topic(&[&name.database, &name.collection]), self.needed);
    }

    /// The stages through which a snapshot passes a collection.
    pub fn snapshot_stages(&self, name: &Name) -> Vec<Document> {
        self.filters.get(&name.full()).map(|it| doc! {"$match": it}).into_iter().collect()
    }

    pub fn captures(&self, name: &Name) -> bool {
        self.plan.watch.scope.has(name)
            && self.databases.allows(&name.database)
            && self.collections.allows(&name.full())
    }
}

/// An include list or an exclude list.
pub(super) enum Names {
    Patterns(Filter),
    Exact { include: Vec<String>, exclude: Vec<String> },
}

impl Names {
    fn new(settings: &Settings, include: Setting, exclude: Setting) -> Result<Self, Finding> {
        let list = |setting| settings.list(setting).into_iter().map(str::to_owned).collect();
        match settings.text(MATCH_MODE) {
            "literal" => Ok(Self::Exact { include: list(include), exclude: list(exclude) }),
            _ => Filter::new(settings, include, exclude).map(Self::Patterns),
        }
    }

    pub fn allows(&self, name: &str) -> bool {
        let has = |list: &[String]| list.iter().any(|it| it == name);
        match self {
            Self::Patterns(filter) => filter.allows(name),
            Self::Exact { include, exclude } => {
                (include.is_empty() || has(include)) && !has(exclude)
            }
        }
    }
}

fn watch(settings: &Settings, common: &Common, signals: &Signals) -> Result<Watch, Finding> {
    let scope = match (settings.text(SCOPE), settings.get(TARGET)) {
        ("deployment", None) => Some(Scope::Deployment),
        ("database", Some(name)) if !name.contains('.') => Some(Scope::Database(name.to_owned())),
        ("collection", Some(name)) => Name::parse(name).map(Scope::Collection),
        _ => None,
    };
    let rule = "give a database with capture.scope=database, and a database.collection with \
                capture.scope=collection";
    let scope = scope.ok_or_else(|| Finding::new(TARGET.name, rule))?;
    if !signals.channels().iter().all(|it| Name::parse(it).is_some_and(|name| scope.has(&name))) {
        let rule = "it must be a database.collection within capture.scope";
        return Err(Finding::new("signal.data.collection", rule));
    }
    let (mode, mut options) = (settings.text(CAPTURE_MODE), Document::new());
    if mode.contains("update_full") {
        let looks_up = settings.text(FULL_UPDATE) == "lookup";
        options.insert("fullDocument", if looks_up { "updateLookup" } else { "whenAvailable" });
    }
    if mode.contains("pre_image") {
        options.insert("fullDocumentBeforeChange", "whenAvailable");
    }
    let pipeline = parse::pipeline(settings.text(PIPELINE));
    let mut pipeline = pipeline.map_err(|reason| Finding::new(PIPELINE.name, reason))?;
    let split = Watch::take_split(&mut pipeline).unwrap_or(match settings.get(OVERSIZE) {
        None => Split::IfPossible,
        Some("split") => Split::Always,
        Some(_) => Split::Never,
    });
    let has_user_stages = !pipeline.is_empty() || settings.get(OVERSIZE) == Some("skip");
    match settings.text(PIPELINE_ORDER) {
        "internal_first" => pipeline.insert(0, wanted(settings, common, signals)),
        "user_first" => pipeline.push(wanted(settings, common, signals)),
        _ => {}
    }
    if settings.get(OVERSIZE) == Some("skip") {
        let bytes = Some(settings.number(SKIP_BYTES)).filter(|it| *it > 0);
        let bytes =
            bytes.ok_or_else(|| Finding::new(SKIP_BYTES.name, "skip needs a size above 0"))?;
        let fits = |field| doc! {"$lte": [{"$bsonSize": field}, bytes]};
        let both = ["$fullDocument", "$fullDocumentBeforeChange"].map(fits).to_vec();
        pipeline.insert(0, doc! {"$match": {"$expr": {"$and": both}}});
    }
    let wait = duration(settings, WAIT).unwrap_or(Duration::from_secs(1));
    Ok(Watch { scope, options, pipeline, has_user_stages, collation: None, split, wait })
}

/// A stage that spares the server and the network most events that the lists leave out. It may let too much pass,
/// because the task applies the lists again.
fn wanted(settings: &Settings, common: &Common, signals: &Signals) -> Document {
    let operations = [("insert", "c"), ("update", "u"), ("replace", "u"), ("delete", "d")];
    let operations = operations.iter().filter(|it| !common.skips(it.1)).map(|it| it.0);
    let mut all = vec![doc! {"operationType": {"$in": operations.collect::<Vec<_>>()}}];
    let exactly = |full: &str| {
        let name = Name::parse(full)?;
        Some(doc! {"ns.db": name.database, "ns.coll": name.collection})
    };
    let (databases, collections) =
        (settings.list(DATABASE_INCLUDE), settings.list(COLLECTION_INCLUDE));
    if settings.text(MATCH_MODE) == "literal" {
        let collections: Vec<_> = collections.into_iter().filter_map(exactly).collect();
        all.extend((!databases.is_empty()).then(|| doc! {"ns.db": {"$in": databases}}));
        all.extend((!collections.is_empty()).then(|| doc! {"$or": collections}));
    } else {
        all.extend(matching("$ns.db".into(), &databases));
        all.extend(matching(doc! {"$concat": ["$ns.db", ".", "$ns.coll"]}.into(), &collections));
    }
    let mut any = vec![doc! {"$and": all}, doc! {"operationType": {"$in": ["drop", "rename"]}}];
    any.extend(signals.channels().iter().filter_map(|it| exactly(it)));
    doc! {"$match": {"$or": any}}
}

/// The server gets the expressions only if its dialect gives them the same meaning as the task's.
fn matching(input: Bson, patterns: &[&str]) -> Option<Document> {
    let is_plain = |pattern: &&str| {
        let rest = pattern.replace("\\.", "a").replace(".*", "a").replace(".+", "a");
        rest.chars().all(|it| it.is_ascii_alphanumeric() || "_-.|()".contains(it))
    };
    let regex = format!("^(?:{})$", patterns.join("|"));
    let is_usable = !patterns.is_empty() && patterns.iter().all(is_plain);
    is_usable
        .then(|| doc! {"$expr": {"$regexMatch": {"input": input, "regex": regex, "options": "is"}}})
}

/// A filter that would not be used is refused.
fn filters(settings: &Settings) -> Result<BTreeMap<String, Document>, Finding> {
    let listed = settings.list(FILTERED);
    let setting = |collection: &str| FILTER.name.replace('*', collection);
    let one = |(collection, text): (&str, &str)| {
        let filter = match listed.contains(&collection) && Name::parse(collection).is_some() {
            true => parse::document(text),
            false => Err(format!("add it as database.collection to {}", FILTERED.name)),
        };
        Ok((collection.to_owned(), filter.map_err(|it| Finding::new(setting(collection), it))?))
    };
    let filters: BTreeMap<_, _> = settings.each(FILTER).map(one).collect::<Result<_, _>>()?;
    match listed.iter().find(|it| !filters.contains_key(**it)) {
        Some(it) => Err(Finding::new(FILTERED.name, format!("{} is missing", setting(it)))),
        None => Ok(filters),
    }
}
