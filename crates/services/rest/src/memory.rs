//! Estimates the memory of requests, schemas and values before they are parsed.
//!
//! A request to produce does not parse its values. It reserves for one value at a time, while it encodes that value.

use crate::call::Call;
use crate::encode::Encoder;
use crate::format::Format;
use crate::limits::ITEMS_MAX;
use crate::refusal::{Outcome, Refusal};
use crate::unicode::to_utf8;
use crate::v3;
use axum::http::StatusCode;
use headwater_http::{Memory, Reservation, Shape, Tier, text_cost};
use headwater_registry_client::Definition;
use headwater_registry_client::formats::limits::AVRO_OUTPUT_BYTES_MAX;
use headwater_settings::{Charge, full_name};
use serde_json::value::RawValue;
use std::sync::atomic::Ordering::Relaxed;

/// The encoded records, and the strings and errors of the request.
const BYTE_WEIGHT: usize = 3;
/// A record or a header, with its delivery and its report.
const ITEM_WEIGHT: usize = 512;
/// The growth of a value that needs no reservation of its own.
const FREE_GROWTH_BYTES: usize = 1 << 20;

pub(crate) fn estimate(path: &str, body: &[u8]) -> (Tier, usize) {
    // A byte of UTF-16 can look like a quote, and hide the objects after it. The handler also keeps the converted text.
    let converted = to_utf8(body).unwrap_or_default();
    let utf8 = if converted.is_empty() { body } else { converted.as_bytes() };
    (Tier::High, cost(path, utf8).saturating_add(converted.len()))
}

fn cost(path: &str, body: &[u8]) -> usize {
    let shape = Shape::of(body);
    if !(path.starts_with("/topics/") || v3::has_records(path)) {
        return shape.tree();
    }
    let items = (shape.objects + shape.arrays + shape.scalars).min(ITEMS_MAX);
    shape.bytes.saturating_mul(BYTE_WEIGHT).saturating_add(items * ITEM_WEIGHT)
}

/// The most that the defaults of a schema add to one object.
pub(crate) fn defaults_cost(definition: &Definition) -> usize {
    let may_have_defaults =
        definition.schema.contains("default") || !definition.references.is_empty();
    if may_have_defaults { text_cost(&definition.schema) } else { 0 }
}

impl Call {
    /// Takes the memory of an instance or a stream. If the operator has set their number, it cannot fail.
    pub fn charge_consumer(&self, has_setting: bool) -> Outcome<Charge> {
        let (account, bytes) = (&self.shared.consumers, self.shared.config.consumer_bytes);
        if has_setting {
            return Ok(account.charge(bytes));
        }
        account.try_charge(bytes).map_err(|shortage| {
            Refusal::new(
                429,
                format_args!("{shortage} Close unused consumers, or raise that limit"),
            )
        })
    }

    /// Waits for the memory to parse a schema with its imports, and to register it. `subject` gives their context.
    pub async fn reserve_for_schema(
        &self,
        subject: &str,
        definition: &Definition,
    ) -> Outcome<Reservation> {
        // The parser reports a bad reference itself.
        let imports = match self.shared.registry()?.imports(subject, definition).await {
            Err(error) if error.is_retriable() => return Err(error.into()),
            imports => imports.unwrap_or_default(),
        };
        let costs = imports.into_iter().map(|import| text_cost(import.text()));
        let bytes = costs.fold(text_cost(&definition.schema), usize::saturating_add);
        self.reserve(Tier::Middle, bytes).await
    }

    /// Waits for the memory to encode a value. The caller must not call the registry while it holds the reservation.
    pub async fn reserve_for_data(
        &self,
        encoder: &Encoder,
        data: &RawValue,
    ) -> Outcome<Reservation> {
        let Some(writer) = &encoder.writer else { return Ok(Reservation::default()) };
        self.check_fits_record(encoder, data)?;
        let shape = Shape::of(data.get().as_bytes());
        let parsed = match encoder.format {
            Format::JsonSchema if writer.is_compiled.load(Relaxed) => shape.tree(),
            Format::JsonSchema => shape.tree().max(writer.schema_bytes()),
            _ => shape.streamed(),
        };
        let defaults =
            shape.objects.saturating_mul(writer.defaults_cost).min(AVRO_OUTPUT_BYTES_MAX);
        let reservation = self.reserve(Tier::Low, parsed.max(defaults)).await?;
        writer.is_compiled.store(true, Relaxed);
        Ok(reservation)
    }

    /// Defaults can make records much larger than their JSON. The request then needs memory to keep them.
    pub fn keep_encoded(&self, data: &RawValue, encoded: &mut Vec<u8>) -> Outcome<()> {
        if encoded.len() <= data.get().len() + FREE_GROWTH_BYTES {
            return Ok(());
        }
        let grown = self.memory()?.grow_to(encoded.len());
        grown.inspect_err(|_| *encoded = Vec::new()).map_err(rejected)
    }

    /// Rejects a value before a JSON Schema's validator builds its tree. The record would keep each sign of the value.
    pub fn check_fits_record(&self, encoder: &Encoder, data: &RawValue) -> Outcome<()> {
        let json = data.get().as_bytes();
        let most = self.shared.config.producer.1.request_bytes_max;
        let is_sign = |byte: &&u8| matches!(**byte, b'{' | b'}' | b'[' | b']' | b',' | b':' | b'"');
        if encoder.format != Format::JsonSchema
            || json.len() <= most
            || json.iter().filter(is_sign).count() <= most
        {
            return Ok(());
        }
        let message = format!(
            "the data cannot fit a record of {most} bytes ({})",
            full_name("rest", "producer.max.request.size")
        );
        Err(Refusal::new(413, message))
    }

    async fn reserve(&self, tier: Tier, bytes: usize) -> Outcome<Reservation> {
        self.memory()?.reserve(tier, bytes).await.map_err(rejected)
    }

    fn memory(&self) -> Outcome<&Memory> {
        self.head
            .extensions
            .get()
            .ok_or_else(|| Refusal::new(500, "The request has no memory limit"))
    }
}

fn rejected((status, message): (StatusCode, String)) -> Refusal {
    Refusal::new(status.as_u16().into(), message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_body_in_utf16_costs_no_less_than_in_utf8() {
        // The first byte of the bullet is a quote.
        let text = format!(r#"["•"{}]"#, ",{}".repeat(100));
        let wide: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        assert!(estimate("/consumers/g", &wide).1 > estimate("/consumers/g", text.as_bytes()).1);
    }
}
