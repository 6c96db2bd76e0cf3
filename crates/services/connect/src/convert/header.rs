//! The converter of a task's headers.

use super::infer::Inference;
use super::json::DEFAULTS;
use super::text::write_header;
use super::{Class, ConvertError, Local, lossy_text};
use bytes::Bytes;
use headwater_connector::{Data, Finding, Properties, Settings};

/// Converts the values of headers.
pub(crate) struct HeaderConverter(Format);

enum Format {
    Simple { inference: Inference, fills_optional: bool },
    Local(Local),
}

impl HeaderConverter {
    /// As [`Converter::new`](super::Converter::new).
    pub(crate) fn new(class: &str, properties: &Properties) -> Result<Self, Vec<Finding>> {
        let class = Class::find(class, true)?;
        let settings = Settings::parse(class.settings(), properties)?;
        Ok(Self(match class {
            Class::SimpleHeader => Format::Simple {
                inference: Inference::default(),
                fills_optional: settings.flag(DEFAULTS),
            },
            _ => Format::Local(Local::new(class, &settings)?),
        }))
    }

    /// Appends the bytes of the header `name`, or gives `false` for null.
    pub(crate) fn encode(
        &mut self,
        _topic: &str,
        name: &str,
        data: &Data,
        out: &mut Vec<u8>,
    ) -> Result<bool, ConvertError> {
        let outcome = match &mut self.0 {
            Format::Local(local) => local.encode(data, out),
            Format::Simple { .. } if data.value.is_null() => Ok(false),
            Format::Simple { fills_optional, .. } => {
                write_header(data, *fills_optional, out).map(|()| true)
            }
        };
        outcome.map_err(|error| in_header(name, &error))
    }

    /// Reads the header `name`.
    pub(crate) fn decode(
        &mut self,
        _topic: &str,
        name: &str,
        bytes: Option<&Bytes>,
    ) -> Result<Data, ConvertError> {
        let outcome = match (&mut self.0, bytes) {
            (Format::Local(local), _) => local.decode(bytes),
            (Format::Simple { .. }, None) => Ok(Data::NULL),
            (Format::Simple { inference, .. }, Some(bytes)) => {
                Ok(inference.read(lossy_text(bytes)))
            }
        };
        outcome.map_err(|error| in_header(name, &error))
    }
}

fn in_header(name: &str, error: &ConvertError) -> ConvertError {
    ConvertError::record(format_args!("the header {name:.80}: {error}"))
}
