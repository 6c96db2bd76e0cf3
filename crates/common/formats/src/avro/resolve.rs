//! Matches a writer's schema with a reader's, once, by Avro's rules of schema resolution.
//!
//! As in Java, a part that the reader cannot read fails only the records that hold such a part.

use super::from_json::JsonEncoder;
use super::plan::{Op, Plan};
use super::wire::Result;
use crate::FormatError;
use headwater_schemas::avro::model::{Field, Kind, NodeId};
use std::collections::{BTreeMap, BTreeSet};

/// The position of an action. The action for the whole record comes first.
pub(super) type ActionId = usize;

pub(super) struct Resolution {
    pub writer: Plan,
    pub actions: Vec<Action>,
}

/// How to turn one of the writer's values into the reader's.
pub(super) enum Action {
    /// Both encode the value alike.
    Copy(NodeId),
    IntegerToFloat,
    IntegerToDouble,
    FloatToDouble,
    /// The reader's position for each of the writer's symbols.
    Enum(Vec<Result<usize>>),
    Array(ActionId),
    Map(ActionId),
    /// The action for each of the writer's branches.
    FromUnion(Vec<ActionId>),
    IntoUnion {
        branch: usize,
        action: ActionId,
    },
    /// `order` names the step for each of the reader's fields, unless the steps are in that order.
    Record {
        steps: Vec<Step>,
        order: Option<Vec<usize>>,
    },
    Fail(FormatError),
}

pub(super) enum Step {
    Read { name: String, action: ActionId },
    Skip { name: String, node: NodeId },
    Default(Vec<u8>),
}

impl Resolution {
    pub fn new(writer: Plan, reader: &Plan) -> Result<Self> {
        let defaults = JsonEncoder::new(reader, reader.source().canonical().len());
        let mut resolver = Resolver {
            writer: &writer,
            reader,
            work: defaults,
            ids: BTreeMap::new(),
            pairs: Vec::new(),
        };
        resolver.action_for(writer.root, reader.root);
        let mut actions = Vec::new();
        while let Some((written, read)) = resolver.pairs.get(actions.len()).copied() {
            actions.push(resolver.action(written, read).unwrap_or_else(Action::Fail));
            resolver
                .work
                .spend(1)
                .map_err(|_| FormatError::schema("the schemas are too complex to match"))?;
        }
        match actions.first() {
            Some(Action::Fail(error)) => Err(error.clone()),
            _ => Ok(Self { writer, actions }),
        }
    }
}

struct Resolver<'a> {
    writer: &'a Plan,
    reader: &'a Plan,
    /// It encodes the defaults, and its count of steps bounds all work here.
    work: JsonEncoder<'a>,
    ids: BTreeMap<(NodeId, NodeId), ActionId>,
    /// The writer's and the reader's type for each action.
    pairs: Vec<(NodeId, NodeId)>,
}

impl Resolver<'_> {
    fn action_for(&mut self, written: NodeId, read: NodeId) -> ActionId {
        *self.ids.entry((written, read)).or_insert_with(|| {
            self.pairs.push((written, read));
            self.pairs.len() - 1
        })
    }

    fn action(&mut self, written: NodeId, read: NodeId) -> Result<Action> {
        let (writer, reader) = (self.writer.types().kind(written), self.reader.types().kind(read));
        let mismatch = || {
            let (ours, theirs) = (reader.full_name(), writer.full_name());
            FormatError::schema(format_args!(
                "the reader's {ours} cannot read the writer's {theirs}"
            ))
        };
        // Java would move the point of every number without a word.
        if let (Op::Decimal { scale: theirs, .. }, Op::Decimal { scale, .. }) =
            (self.writer.op(written), self.reader.op(read))
            && scale != theirs
        {
            let reason =
                format!("the reader's decimal has scale {scale}, and the writer's {theirs}");
            return Err(FormatError::schema(reason));
        }
        Ok(match (writer, reader) {
            (Kind::Union(branches), _) => {
                self.work.spend(branches.len())?;
                Action::FromUnion(branches.iter().map(|it| self.action_for(*it, read)).collect())
            }
            (_, Kind::Union(branches)) => {
                let (branch, node) = self.branch(writer, branches)?.ok_or_else(mismatch)?;
                Action::IntoUnion { branch, action: self.action_for(written, node) }
            }
            (Kind::Array(theirs), Kind::Array(ours)) => {
                Action::Array(self.action_for(*theirs, *ours))
            }
            (Kind::Map(theirs), Kind::Map(ours)) => Action::Map(self.action_for(*theirs, *ours)),
            // Java's reader does not compare the names of records.
            (Kind::Record { fields: theirs, .. }, Kind::Record { fields, .. }) => {
                self.record(theirs, fields)?
            }
            (Kind::Int | Kind::Long, Kind::Float) => Action::IntegerToFloat,
            (Kind::Int | Kind::Long, Kind::Double) => Action::IntegerToDouble,
            (Kind::Float, Kind::Double) => Action::FloatToDouble,
            _ if reader.promotes(writer) => Action::Copy(written),
            _ if likeness(writer, reader).is_none() => return Err(mismatch()),
            (Kind::Fixed { size: theirs, .. }, Kind::Fixed { size, .. }) if size != theirs => {
                return Err(mismatch());
            }
            (Kind::Enum { symbols, .. }, Kind::Enum { default, .. }) => {
                let Op::Enum(ours) = self.reader.op(read) else { return Err(mismatch()) };
                self.work.spend(symbols.len())?;
                let position = |symbol: &String| {
                    ours.position(symbol)
                        .or_else(|error| {
                            default.as_ref().map_or(Err(error), |it| ours.position(it))
                        })
                        .map_err(|error| FormatError::data(error.reason()))
                };
                Action::Enum(symbols.iter().map(position).collect())
            }
            _ => Action::Copy(written),
        })
    }

    /// The best of the reader's branches: the same type, else a record with fitting fields, else
    /// the first promotion.
    fn branch(&mut self, writer: &Kind, branches: &[NodeId]) -> Result<Option<(usize, NodeId)>> {
        self.work.spend(branches.len() / 16)?;
        let all = || branches.iter().copied().enumerate();
        let kind = |branch: NodeId| self.reader.types().kind(branch);
        let alike = all().filter_map(|it| Some((likeness(writer, kind(it.1))?, it))).min();
        if let Some((_, found)) = alike {
            return Ok(Some(found));
        }
        let written: BTreeSet<_> = writer.fields().iter().map(|field| &field.name).collect();
        self.work
            .spend(written.len() + all().map(|it| kind(it.1).fields().len()).sum::<usize>())?;
        let has_value = |field: &Field| {
            field.default.is_some() || names(field).any(|name| written.contains(name))
        };
        Ok(all().find(|(_, branch)| match (writer, kind(*branch)) {
            (Kind::Record { .. }, Kind::Record { fields, .. }) => fields.iter().all(has_value),
            (_, reader) => reader.promotes(writer),
        }))
    }

    fn record(&mut self, written: &[Field], fields: &[Field]) -> Result<Action> {
        self.work
            .spend(written.len() + fields.iter().map(|it| 1 + it.aliases.len()).sum::<usize>())?;
        let positions: BTreeMap<_, _> =
            written.iter().map(|field| &field.name).zip(0_usize..).collect();
        let skip = |field: &Field| Step::Skip { name: field.name.clone(), node: field.node };
        let mut steps: Vec<_> = written.iter().map(skip).collect();
        let mut order = Vec::with_capacity(fields.len());
        for field in fields {
            let at = names(field).find_map(|name| positions.get(name).copied());
            order.push(at.unwrap_or(steps.len()));
            let refuse = |reason: &str| FormatError::schema(reason).in_field(&field.name);
            match (at.and_then(|at| steps.get_mut(at).zip(written.get(at))), &field.default) {
                // Two of the reader's fields cannot both read one field.
                (Some((Step::Read { .. }, _)), _) => {
                    return Err(refuse("another of the reader's fields has this name as an alias"));
                }
                (Some((step, theirs)), _) => {
                    let action = self.action_for(theirs.node, field.node);
                    *step = Step::Read { name: field.name.clone(), action };
                }
                (None, Some(default)) => {
                    let mut bytes = Vec::new();
                    let encoded = self.work.default(field.node, default, &mut bytes);
                    encoded.map_err(|error| refuse(&format!("invalid default: {error}")))?;
                    steps.push(Step::Default(bytes));
                }
                (None, None) => {
                    return Err(refuse(
                        "the writer lacks the field, and the reader has no default",
                    ));
                }
            }
        }
        Ok(Action::Record { steps, order: (!order.is_sorted()).then_some(order) })
    }
}

fn names(field: &Field) -> impl Iterator<Item = &String> {
    std::iter::once(&field.name).chain(&field.aliases)
}

/// Whether two types have the same kind and name. A lower number is a closer match.
fn likeness(writer: &Kind, reader: &Kind) -> Option<u8> {
    let is_alias = || {
        reader
            .named()
            .zip(writer.named())
            .is_some_and(|(ours, theirs)| ours.aliases.contains(&theirs.name))
    };
    match writer.word() == reader.word() {
        true if writer.full_name() == reader.full_name() => Some(0),
        true if is_alias() => Some(1),
        true if writer.simple_name() == reader.simple_name() => Some(2),
        _ => None,
    }
}
