//! Runs the statements of one test, as a server would, and then checks what the test expects.
//!
//! The inputs go in before the first `SELECT`, or else after the last statement.

use crate::case::{self, Case, short};
use crate::cluster::{Cluster, Written};
use crate::expected::Place;
use crate::responses::Response;
use crate::{Stop, outputs, post, records, responses};
use headwater_schemas::json::Json;
use headwater_sql_expr::Functions;
use headwater_sql_formats::Part;
use headwater_sql_plan::pull::entity;
use headwater_sql_plan::{Catalog, Environment, Settings, TopicInfo, plan, topics_named};
use headwater_sql_syntax::{
    Expr, ExprKind, Piece, SelectItem, SqlError, Statement, Variables, split,
};
use std::collections::BTreeSet;
use std::sync::Arc;

/// The partitions of a topic for which the test names no count.
const PARTITIONS_DEFAULT: i32 = 4;

pub(crate) fn run(case: &Case<'_>, functions: &Arc<Functions>) -> Result<(), Stop> {
    if !case.is_enabled {
        return Err(Stop::Skipped);
    }
    let mut session = Session::new(case, functions);
    match (session.run_all(), case.expected_error) {
        (Err(Stop::Refused(why)), Some(error)) => {
            // The words of a message must not match the statement, which the report adds.
            let cause = why.split_once(" In: ").map_or(&*why, |(cause, _)| cause);
            error.check(cause, session.place)?;
            // ksqlDB does not compare the results of a test that fails.
            if error.is_of_ksqldb() { Ok(()) } else { session.check() }
        }
        (Err(stop), _) => Err(stop),
        (Ok(()), Some(error)) => {
            let hint = match error.message {
                "" => String::new(),
                message => format!(" ({})", short(message)),
            };
            let last = short(case.statements.last().unwrap_or(&""));
            Err(format!(
                "expected an error{hint}, but nothing was refused. The last statement: {last}"
            )
            .into())
        }
        (Ok(()), None) => session.check(),
    }
}

pub(crate) struct Session<'a> {
    pub case: &'a Case<'a>,
    pub cluster: Cluster,
    pub catalog: Catalog,
    pub settings: Settings,
    pub variables: Variables,
    /// The members of `topics` that no statement has named yet.
    waiting_topics: Vec<&'a Json>,
    pub has_sent_inputs: bool,
    /// Where the session stands, for the case of an error.
    pub place: Place,
    sequence: u64,
    responses: Vec<Response>,
}

impl From<SqlError> for Stop {
    fn from(error: SqlError) -> Self {
        // A missing feature says nothing about the statement.
        let is_gap = ["not supported yet", "not yet supported", "not implemented"];
        match is_gap.iter().any(|words| error.message.contains(words)) {
            true => Self::Failed(error.to_string()),
            false => Self::Refused(error.to_string()),
        }
    }
}

impl<'a> Session<'a> {
    pub fn new(case: &'a Case<'a>, functions: &Arc<Functions>) -> Self {
        Self {
            case,
            cluster: Cluster::new(functions),
            catalog: Catalog::default(),
            settings: case.settings.clone(),
            variables: Variables::default(),
            waiting_topics: case.topics.iter().collect(),
            has_sent_inputs: false,
            place: Place::default(),
            sequence: 0,
            responses: Vec::new(),
        }
    }

    fn run_all(&mut self) -> Result<(), Stop> {
        for (script, number) in self.case.statements.iter().zip(1..) {
            let is_early = number < self.case.statements.len();
            let place = |why| format!("{why} In: {}", short(script));
            self.run_script(script, is_early).map_err(|stop| match stop {
                Stop::Refused(why) => Stop::Refused(place(sentence(why))),
                Stop::Failed(why) => Stop::Failed(place(sentence(why))),
                Stop::Skipped => Stop::Skipped,
            })?;
        }
        self.send_inputs()
    }

    /// A result differs. The processing log often has the reason.
    pub fn failure(&self, why: String) -> Stop {
        match self.cluster.first_problem() {
            Some(problem) => format!("{why}. The processing log says: {}", short(problem)).into(),
            None => why.into(),
        }
    }

    fn check(&self) -> Result<(), Stop> {
        let Case { outputs, responses, post, expected_error, .. } = self.case;
        let has_query = self.responses.iter().any(|it| matches!(it, Response::Query(_)));
        let others = match outputs.as_deref() {
            Some([]) => self.cluster.filled_sinks(),
            // The responses cover the results.
            _ if has_query => BTreeSet::new(),
            None if post.is_some() || expected_error.is_some() => BTreeSet::new(),
            _ => self.cluster.results(),
        };
        outputs::check(outputs.as_deref().unwrap_or_default(), others, &self.cluster)
            .and_then(|()| responses::check(responses, &self.responses))
            .and_then(|()| post.map_or(Ok(()), |it| post::check(it, &self.catalog, &self.cluster)))
            .map_err(|why| self.failure(why))
    }

    fn run_script(&mut self, script: &str, is_early: bool) -> Result<(), Stop> {
        self.place = Place { is_syntax: true, is_early };
        let mut pieces = split(script)?.into_iter().peekable();
        while let Some(piece) = pieces.next() {
            self.place.is_early = is_early || pieces.peek().is_some();
            self.run_piece(piece)?;
        }
        self.place = Place::default();
        Ok(())
    }

    pub fn run_piece(&mut self, piece: Piece<'_>) -> Result<(), Stop> {
        let statement = piece.parse(self.catalog.types(), &self.variables);
        self.place.is_syntax = statement.is_err();
        let statement = statement?;
        if calls_java_function(&statement) {
            return Err(Stop::Skipped);
        }
        self.run_statement(&statement, piece.text)
    }

    fn run_statement(&mut self, statement: &Statement, text: &str) -> Result<(), Stop> {
        match statement {
            Statement::Set { name, value } => self.settings.set(name, value),
            Statement::Unset(name) => self.settings.unset(name),
            Statement::Define { name, value } => self.variables.define(name, value),
            Statement::Undefine(name) => self.variables.undefine(name),
            Statement::RunScript(_) => {
                return Err(SqlError::new("only the shell runs scripts from files").into());
            }
            Statement::Query(query) => {
                let result =
                    if query.emit.is_some() { self.push(query)? } else { self.pull(query)? };
                self.responses.push(Response::Query(result));
            }
            Statement::Explain(inner) => {
                let runtime = &self.cluster.runtime;
                let entity =
                    entity::explain(text, inner, &self.catalog, &self.environment(), runtime)?;
                self.responses.push(Response::Admin(entity));
            }
            Statement::InsertValues { .. } => drop(self.change(statement, text)?),
            Statement::Create(_)
            | Statement::CreateAs(_)
            | Statement::InsertInto { .. }
            | Statement::Alter { .. }
            | Statement::Drop { .. }
            | Statement::CreateType { .. }
            | Statement::DropType { .. }
            | Statement::Pause(_)
            | Statement::Resume(_)
            | Statement::Terminate(_) => {
                let entity = self.change(statement, text)?;
                self.responses.push(Response::Admin(entity));
            }
            _ => {
                let entity = entity::from_catalog(
                    statement,
                    text,
                    &self.catalog,
                    &self.cluster.runtime,
                    &(),
                );
                let needs_server =
                    || "this statement needs a server, so a test cannot run it".to_owned();
                self.responses.push(Response::Admin(entity.ok_or_else(needs_server)??));
            }
        }
        Ok(())
    }

    pub fn environment(&self) -> Environment<'_> {
        Environment {
            functions: self.cluster.runtime.functions.clone(),
            registry: self.cluster.runtime.registry.clone(),
            settings: &self.settings,
            topics: &self.cluster.topics,
            sequence: self.sequence,
            now_ms: 0,
        }
    }

    /// Plans a statement and carries the decision out.
    fn change(&mut self, statement: &Statement, text: &str) -> Result<serde_json::Value, Stop> {
        self.prepare_topics(statement)?;
        let decision = plan(statement, &self.catalog, &self.environment())?;
        let cluster = &mut self.cluster;
        for topic in &decision.create_topics {
            let info =
                TopicInfo { partitions: topic.partitions, replicas: topic.replicas.unwrap_or(1) };
            cluster.topics.insert(topic.name.clone(), info);
        }
        for schema in &decision.schemas {
            schema.register(&*cluster.runtime.registry)?;
        }
        for change in &decision.changes {
            self.catalog.apply(&change.key, change.value.as_deref());
        }
        if let Some((key, why)) = self.catalog.damaged().next() {
            return Err(format!("the catalog cannot read its record {key}: {why}").into());
        }
        cluster.follow(&self.catalog)?;
        for row in &decision.records {
            let it = row.encode(&cluster.runtime.registry)?;
            let (topic, key, value, timestamp) = (it.topic, it.key, it.value, it.timestamp);
            cluster.log.push(Written { topic, key, value, timestamp, headers: Vec::new() });
        }
        decision.delete_topics.iter().for_each(|topic| cluster.delete_topic(topic));
        cluster.settle()?;
        self.sequence += 1;
        Ok(entity::current_status(text, statement, &decision, self.sequence))
    }

    /// Creates the topics that exist before a statement: those of `topics`, and that of a `CREATE`.
    ///
    /// A topic's schemas are registered only now, so their ids follow the order of the statements.
    fn prepare_topics(&mut self, statement: &Statement) -> Result<(), String> {
        let (properties, source) = match statement {
            Statement::Create(it) => (&it.properties, None),
            Statement::CreateAs(it) => {
                (&it.properties, self.catalog.source(&it.query.from.name).ok().cloned())
            }
            _ => return Ok(()),
        };
        let property = |name: &str| {
            let property = properties.iter().find(|it| it.name.text.eq_ignore_ascii_case(name));
            property.map(|it| it.value.text())
        };
        let partitions = property("PARTITIONS").and_then(|it| it.parse().ok()).filter(|it| *it > 0);
        let replicas = property("REPLICAS").and_then(|it| it.parse().ok()).filter(|it| *it > 0);
        let wanted = TopicInfo {
            partitions: partitions.unwrap_or(PARTITIONS_DEFAULT),
            replicas: replicas.unwrap_or(1),
        };
        let names = topics_named(statement, &self.catalog, &self.settings);
        // A statement may name the id of a schema that belongs to any topic.
        let names_id = ["KEY_SCHEMA_ID", "VALUE_SCHEMA_ID"].iter().any(|it| property(it).is_some());
        for topic in std::mem::take(&mut self.waiting_topics) {
            let name = case::text(topic, "name")?.ok_or(r#"a topic needs a "name""#)?;
            let has_id = ["keySchemaId", "valueSchemaId"].iter().any(|it| topic.get(it).is_some());
            if names.iter().any(|it| it == name) || names_id && has_id {
                let format = |part: Part| {
                    let named =
                        property(&format!("{}_FORMAT", part.prefix())).or(property("FORMAT"));
                    named.or_else(|| Some(source.as_ref()?.format(part).format.to_string()))
                };
                let created = self.create_topic(name, topic, wanted, &format);
                created.map_err(|why| format!("the topic {name}: {why}"))?;
            } else {
                self.waiting_topics.push(topic);
            }
        }
        if let (Statement::Create(_), Some(topic)) = (statement, property("KAFKA_TOPIC")) {
            self.cluster.topics.entry(topic).or_insert(wanted);
        }
        Ok(())
    }

    fn create_topic(
        &mut self,
        name: &str,
        topic: &Json,
        default: TopicInfo,
        default_format: &dyn Fn(Part) -> Option<String>,
    ) -> Result<(), String> {
        let partitions = case::number(topic, "partitions")?.unwrap_or(default.partitions);
        let replicas = case::number(topic, "replicas")?.unwrap_or(default.replicas);
        if partitions < 1 || replicas < 1 {
            return Err(r#""partitions" and "replicas" must be at least 1"#.to_owned());
        }
        self.cluster.topics.insert(name.to_owned(), TopicInfo { partitions, replicas });
        for part in [Part::Key, Part::Value] {
            let given =
                |member: &str| topic.get(&format!("{part}{member}")).filter(|it| !it.is_null());
            let Some(schema) = given("Schema") else { continue };
            let format = given("Format").or(topic.get("format")).map(case::plain);
            let format = format.or_else(|| default_format(part));
            records::add_schema(
                &self.cluster.registry,
                &part.subject(name),
                &format.ok_or_else(|| format!(r#""{part}Schema" needs "{part}Format""#))?,
                &schema.to_string(),
                case::number(topic, &format!("{part}SchemaId"))?,
                given("SchemaReferences").map(Json::to_string).as_deref(),
            )?;
        }
        Ok(())
    }

    /// Sends the inputs one by one, unless that has happened.
    pub fn send_inputs(&mut self) -> Result<(), Stop> {
        if !std::mem::replace(&mut self.has_sent_inputs, true) {
            for (input, number) in self.case.inputs.iter().zip(1..) {
                let place = |why| format!(r#"record {number} of "inputs": {why}"#);
                self.cluster.append(input).map_err(place)?;
                self.cluster.settle()?;
            }
        }
        Ok(())
    }
}

fn sentence(why: String) -> String {
    if why.ends_with(['.', '?']) { why } else { why + "." }
}

/// Whether a statement calls one of the functions that ksqlDB's own tests define in Java.
fn calls_java_function(statement: &Statement) -> bool {
    let is_java = |node: &Expr| {
        let ExprKind::Call { name, .. } = &node.kind else { return false };
        let fixed = ["BAD_UDF", "THROWING_UDTF", "WHENCONDITION", "WHENRESULT", "TOSTRUCT"];
        fixed.contains(&name.as_str())
            || name.ends_with("_ARG")
            || name.starts_with("TEST_UD") && name.ends_with('F')
    };
    let query = match statement {
        Statement::Query(query) | Statement::InsertInto { query, .. } => query,
        Statement::CreateAs(create) => &create.query,
        Statement::InsertValues { values, .. } => {
            return values.iter().flat_map(Expr::walk).any(is_java);
        }
        _ => return false,
    };
    let items = query.select.iter().filter_map(|item| match item {
        SelectItem::Expr { expr, .. } | SelectItem::Fields(expr) => Some(expr),
        SelectItem::All(_) => None,
    });
    let clauses = query.filter.iter().chain(&query.group_by).chain(&query.partition_by);
    let all = items.chain(clauses).chain(&query.having).chain(query.joins.iter().map(|it| &it.on));
    all.flat_map(Expr::walk).any(is_java)
}
