//! The body of a sample record for an Avro schema.

use super::{TEXT_BYTES_MAX, Walk};
use headwater_schemas::avro::AvroSchema;
use headwater_schemas::avro::model::{Kind, NodeId, Types};

pub(super) fn body(schema: &AvroSchema) -> Option<Vec<u8>> {
    value(schema.types(), schema.root(), &mut Walk::new())
}

fn value(types: &Types, id: NodeId, walk: &mut Walk<NodeId>) -> Option<Vec<u8>> {
    walk.step()?;
    Some(match types.kind(id) {
        Kind::Null => Vec::new(),
        Kind::Boolean | Kind::Int | Kind::Long => vec![0],
        Kind::Enum { symbols, .. } => {
            walk.spend(symbols.first()?.len());
            vec![0]
        }
        Kind::Float => vec![0; 4],
        Kind::Double => vec![0; 8],
        // A decimal needs one byte.
        Kind::Bytes => with_length(&[0]),
        Kind::Fixed { size, .. } => (*size <= TEXT_BYTES_MAX).then(|| vec![0; *size])?,
        Kind::String if types.node(id).logical_type() == Some("uuid") => {
            with_length(b"00000000-0000-0000-0000-000000000000")
        }
        Kind::String => with_length(b"string"),
        Kind::Array(item) | Kind::Map(item) => {
            let is_map = matches!(types.kind(id), Kind::Map(_));
            let key = if is_map { with_length(b"key") } else { Vec::new() };
            let item = walk.has_room().then(|| walk.within(id, |walk| value(types, *item, walk)));
            item.flatten().map_or(vec![0], |item| [long(1), key, item, long(0)].concat())
        }
        Kind::Union(branches) => {
            let mut branches: Vec<_> = branches.iter().copied().enumerate().collect();
            // Null comes last while there is room, and first after that.
            branches.sort_by_key(|it| matches!(types.kind(it.1), Kind::Null) == walk.has_room());
            let encode = |(at, branch)| Some([long(at), value(types, branch, walk)?].concat());
            branches.into_iter().find_map(encode)?
        }
        Kind::Record { fields, .. } => {
            // The JSON repeats the names in each record.
            walk.spend(fields.iter().map(|field| field.name.len()).sum());
            let values: Vec<Vec<u8>> = walk.within(id, |walk| {
                fields.iter().map(|field| value(types, field.node, walk)).collect()
            })?;
            values.concat()
        }
    })
}

fn with_length(bytes: &[u8]) -> Vec<u8> {
    [long(bytes.len()).as_slice(), bytes].concat()
}

/// Avro's zigzag form of a count.
fn long(count: usize) -> Vec<u8> {
    let (mut rest, mut bytes) = (count << 1, Vec::new());
    while rest >= 0x80 {
        bytes.push(rest as u8 | 0x80);
        rest >>= 7;
    }
    bytes.push(rest as u8);
    bytes
}
