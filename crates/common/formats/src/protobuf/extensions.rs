//! Describes proto2's extensions as ordinary fields, so that they are resolved and read like those.

use crate::FormatError;
use prost_reflect::prost_types::{DescriptorProto, FieldDescriptorProto, FileDescriptorProto};
use prost_reflect::{DescriptorPool, ExtensionDescriptor, FieldDescriptor, MessageDescriptor};
use std::collections::BTreeMap;

/// The package of the messages that hold these fields.
const PACKAGE: &str = "headwater_extensions";

/// The fields by the full name of the extended message. They are made at the first need, which copies the pool.
#[derive(Default)]
pub(super) struct Extensions(BTreeMap<String, Vec<FieldDescriptor>>);

impl Extensions {
    pub fn of(&mut self, message: &MessageDescriptor) -> Result<Vec<FieldDescriptor>, FormatError> {
        if self.0.is_empty() && message.extensions().len() > 0 {
            *self = Self::new(message.parent_pool().clone())?;
        }
        Ok(self.0.get(message.full_name()).cloned().unwrap_or_default())
    }

    fn new(mut pool: DescriptorPool) -> Result<Self, FormatError> {
        let extended = Vec::from_iter(pool.all_messages().filter(|it| it.extensions().len() > 0));
        let holders = extended.iter().enumerate().map(|(index, message)| DescriptorProto {
            name: Some(format!("M{index}")),
            // Two files may use the same number, which two fields may not.
            field: BTreeMap::from_iter(message.extensions().map(|it| (it.number(), as_field(&it))))
                .into_values()
                .collect(),
            ..DescriptorProto::default()
        });
        let file = FileDescriptorProto {
            name: Some(PACKAGE.to_owned()),
            package: Some(PACKAGE.to_owned()),
            dependency: pool.files().map(|it| it.name().to_owned()).collect(),
            message_type: holders.collect(),
            ..FileDescriptorProto::default()
        };
        pool.add_file_descriptor_proto(file).map_err(FormatError::schema)?;
        let fields = extended.iter().enumerate().filter_map(|(index, message)| {
            let holder = pool.get_message_by_name(&format!("{PACKAGE}.M{index}"))?;
            Some((message.full_name().to_owned(), holder.fields().collect()))
        });
        Ok(Self(fields.collect()))
    }
}

/// The name has the number, because extensions in different packages may share their name.
fn as_field(extension: &ExtensionDescriptor) -> FieldDescriptorProto {
    let name = format!("ext{}_{}", extension.number(), extension.name());
    FieldDescriptorProto {
        json_name: Some(name.clone()),
        name: Some(name),
        extendee: None,
        proto3_optional: None,
        ..extension.field_descriptor_proto().clone()
    }
}
