//! Rewrites a writer's body as the body that the reader's schema would have written.

use super::resolve::{Action, ActionId, Resolution, Step};
use super::wire::{Input, Result, check_output, deeper, put_bytes, put_count};
use crate::ErrorKind;
use headwater_schemas::avro::model::Types;

pub(super) fn transcode(
    resolution: &Resolution,
    mut input: Input<'_>,
    out: &mut Vec<u8>,
) -> Result {
    let (actions, writer) = (&resolution.actions[..], resolution.writer.types());
    Transcoder { actions, writer, start: out.len(), out }.value(&mut input, 0, 0)
}

struct Transcoder<'a> {
    actions: &'a [Action],
    writer: &'a Types,
    /// The length of `out` before this record.
    start: usize,
    out: &'a mut Vec<u8>,
}

impl Transcoder<'_> {
    fn value(&mut self, input: &mut Input<'_>, id: ActionId, depth: usize) -> Result {
        let Some(action) = self.actions.get(id) else { return Ok(()) };
        let inner = || deeper(depth, ErrorKind::Data);
        match action {
            Action::Copy(node) => input.copy(self.writer, *node, depth, self.out)?,
            Action::IntegerToFloat => self.out.extend((input.long()? as f32).to_le_bytes()),
            Action::IntegerToDouble => self.out.extend((input.long()? as f64).to_le_bytes()),
            Action::FloatToDouble => {
                self.out.extend(f64::from(f32::from_le_bytes(input.array()?)).to_le_bytes());
            }
            Action::Enum(positions) => put_count(input.choice(positions)?.clone()?, self.out),
            Action::FromUnion(actions) => {
                let action = *input.choice(actions)?;
                self.value(input, action, depth)?;
            }
            Action::IntoUnion { branch, action } => {
                put_count(*branch, self.out);
                self.value(input, *action, depth)?;
            }
            Action::Array(items) | Action::Map(items) => {
                let (depth, mut done) = (inner()?, 0);
                while let count @ 1.. = input.block()? {
                    put_count(count, self.out);
                    for index in done..done + count {
                        if matches!(action, Action::Map(_)) {
                            put_bytes(input.bytes(None)?, None, self.out)?;
                        }
                        self.value(input, *items, depth).map_err(|error| error.at_index(index))?;
                    }
                    done += count;
                }
                self.out.push(0);
            }
            Action::Record { steps, order } => {
                self.record(input, steps, order.as_deref(), inner()?)?
            }
            Action::Fail(error) => return Err(error.clone()),
        }
        Ok(())
    }

    fn record(
        &mut self,
        input: &mut Input<'_>,
        steps: &[Step],
        order: Option<&[usize]>,
        depth: usize,
    ) -> Result {
        input.allow(steps.len())?;
        let (start, mut ranges) =
            (self.out.len(), Vec::with_capacity(order.map_or(0, |_| steps.len())));
        for step in steps {
            let from = self.out.len();
            match step {
                Step::Read { name, action } => {
                    self.value(input, *action, depth).map_err(|error| error.in_field(name))?;
                }
                Step::Skip { name, node } => {
                    input.skip(self.writer, *node, depth).map_err(|error| error.in_field(name))?;
                }
                Step::Default(bytes) => self.out.extend_from_slice(bytes),
            }
            ranges.extend(order.map(|_| from..self.out.len()));
        }
        if let Some(order) = order {
            let end = self.out.len();
            for range in order.iter().filter_map(|step| ranges.get(*step)) {
                self.out.extend_from_within(range.clone());
            }
            self.out.drain(start..end);
        }
        check_output(self.out.len() - self.start)
    }
}
