//! The parts that consecutive records of a source share, so that they are built and encoded once.

use crate::{Header, Record};
use headwater_formats::Value;
use std::sync::Arc;

/// The headers of several records, and a nested struct of their values in which only one field differs.
///
/// The value of such a record has just that field in place of the struct, until [`Record::complete`].
#[derive(Debug, PartialEq)]
#[non_exhaustive]
pub struct Template {
    /// They follow a record's own headers.
    pub headers: Arc<[Header]>,
    /// The index of the struct in the value, and that of the differing field in the struct.
    pub place: [usize; 2],
    /// The struct, with any value in the differing field.
    pub block: Value,
}

impl Template {
    /// A template for records to share.
    pub fn new(headers: Arc<[Header]>, place: [usize; 2], block: Value) -> Arc<Self> {
        Arc::new(Self { headers, place, block })
    }
}

impl Record {
    /// Replaces the record's template with copies of its parts.
    pub fn complete(&mut self) {
        let Some(template) = self.template.take() else { return };
        self.headers.extend_from_slice(&template.headers);
        let [outer, inner] = template.place;
        if let Value::Struct(fields) = &mut self.value.value
            && let Some(field) = fields.get_mut(outer)
        {
            let own = std::mem::replace(field, template.block.clone());
            if let Value::Struct(block) = field
                && let Some(gap) = block.get_mut(inner)
            {
                *gap = own;
            }
        }
    }
}
