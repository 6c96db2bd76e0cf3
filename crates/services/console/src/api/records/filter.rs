//! Judges records by a text or by a SQL condition, and counts them.

use super::condition::Condition;
use super::decode::{Content, Decoder, Piece, RecordFormat, allows_control, from_hex};
use super::record::Record;
use crate::failure::{Failure, Outcome};
use headwater_formats::show::readable;
use memchr::memmem::Finder;
use serde::{Deserialize, Serialize};
use ts_rs::TS;

const FILTER_BYTES_MAX: usize = 8 << 10;
/// A reason may quote a record.
const REASON_CHARS_MAX: usize = 300;

#[derive(Deserialize, TS)]
#[serde(rename_all = "lowercase")]
pub(super) enum RecordFilter {
    Text(String),
    Sql(String),
}

/// Whether a record matches, or the reason why the filter cannot tell.
pub(super) type Verdict = Result<bool, String>;

#[derive(Clone, Default, Serialize, TS)]
pub(super) struct RecordTally {
    #[ts(type = "number")]
    records: u64,
    #[ts(type = "number")]
    pub bytes: usize,
    /// The records that the filter could not evaluate, and the reason for the first of them.
    #[ts(type = "number")]
    unjudged: u64,
    reason: Option<String>,
    /// The fields of the condition that no record had.
    absent: Vec<String>,
}

pub(super) struct Filter {
    test: Option<Test>,
    tally: RecordTally,
}

enum Test {
    Text(Box<Needle>),
    Sql(Condition),
}

impl Filter {
    pub fn new(filter: Option<&RecordFilter>) -> Outcome<Filter> {
        let test = match filter {
            None => None,
            Some(RecordFilter::Text(text) | RecordFilter::Sql(text))
                if text.len() > FILTER_BYTES_MAX =>
            {
                return Err(Failure::bad(format!("A filter has at most {FILTER_BYTES_MAX} bytes")));
            }
            Some(RecordFilter::Text(text)) => Some(Test::Text(Box::new(Needle::new(text)))),
            Some(RecordFilter::Sql(text)) => {
                Some(Test::Sql(Condition::new(text).map_err(|error| {
                    Failure::bad(format!("Invalid condition: {error}")).remedy(
                        "Write it like a WHERE clause, for example: total > 100 AND address->city = 'Oslo'",
                    )
                })?))
            }
        };
        Ok(Filter { test, tally: RecordTally::default() })
    }

    /// The records that match.
    pub async fn keep<'a>(
        &mut self,
        records: &'a [Record],
        decoder: &mut Decoder,
    ) -> Outcome<Vec<&'a Record>> {
        let mut matches = Vec::new();
        for record in records {
            // A cancelled reading ends at such a point.
            tokio::task::coop::consume_budget().await;
            let verdict = match &mut self.test {
                None => Ok(true),
                Some(Test::Text(needle)) => needle.judge(record, decoder).await?,
                Some(Test::Sql(condition)) => condition.judge(record, decoder).await?,
            };
            self.tally.records += 1;
            self.tally.bytes +=
                [record.key(), record.value()].iter().flatten().map(|it| it.len()).sum::<usize>();
            match verdict {
                Ok(is_match) => matches.extend(is_match.then_some(record)),
                Err(reason) => {
                    self.tally.unjudged += 1;
                    self.tally.reason.get_or_insert_with(|| {
                        let reason: String = reason.chars().take(REASON_CHARS_MAX).collect();
                        format!(
                            "Partition {}, offset {}: {reason}",
                            record.partition(),
                            record.offset()
                        )
                    });
                }
            }
        }
        Ok(matches)
    }

    pub fn bytes(&self) -> usize {
        self.tally.bytes
    }

    pub fn tally(&self) -> RecordTally {
        let absent = match &self.test {
            Some(Test::Sql(it)) if self.tally.records > self.tally.unjudged => it.absent(),
            _ => Vec::new(),
        };
        RecordTally { absent, ..self.tally.clone() }
    }
}

/// Replaces each UTF-16 unit beyond ASCII. So an emoji becomes a pair of surrogates.
fn escape(text: &str, write: fn(u16) -> String) -> String {
    let one = |unit| match u8::try_from(unit) {
        Ok(byte) if byte.is_ascii() => char::from(byte).to_string(),
        _ => write(unit),
    };
    text.encode_utf16().map(one).collect()
}

/// Finds a text in keys, values and headers, as the page shows them.
struct Needle {
    text: Finder<'static>,
    /// The text as JSON in pure ASCII has it, with hex digits in each case. A text in ASCII has no such form.
    escaped: Vec<Finder<'static>>,
    /// The bytes that the text means, if it is hex.
    hex: Option<Finder<'static>>,
}

impl Needle {
    fn new(text: &str) -> Needle {
        let hex = from_hex(text).filter(|bytes| !bytes.is_empty());
        let hex = hex.map(|bytes| Finder::new(&bytes).into_owned());
        let mut forms = vec![
            escape(text, |unit| format!("\\u{unit:04x}")),
            escape(text, |unit| format!("\\u{unit:04X}")),
        ];
        forms.dedup();
        let escaped = forms.iter().filter(|it| *it != text).map(|it| Finder::new(it).into_owned());
        Needle { text: Finder::new(text).into_owned(), escaped: escaped.collect(), hex }
    }

    fn is_in_text(&self, bytes: &[u8]) -> bool {
        self.text.find(bytes).is_some() || self.escaped.iter().any(|it| it.find(bytes).is_some())
    }

    async fn judge(&self, record: &Record, decoder: &mut Decoder) -> Outcome<Verdict> {
        let formats = decoder.formats;
        if record.headers().any(|header| self.text.find(header.key).is_some()) {
            return Ok(Ok(true));
        }
        let mut verdict = Ok(false);
        let headers = formats.headers(record).map(|(_, value)| value);
        for piece in
            [formats.value(record), formats.key(record)].into_iter().chain(headers).flatten()
        {
            let is_match = match piece.needs_decoding() {
                false => self.is_in(piece),
                true => {
                    let decoded = decoder.decode(piece).await.or_fail()?;
                    if let Some(fault) = decoded.fault {
                        verdict = Err(fault.reason().to_owned());
                    }
                    match decoded.content {
                        Content::Json(json) => self.is_in_text(json.as_bytes()),
                        _ => self.is_in(piece),
                    }
                }
            };
            if is_match {
                return Ok(Ok(true));
            }
        }
        Ok(verdict)
    }

    fn is_in(&self, Piece { bytes, format, .. }: Piece<'_>) -> bool {
        let is_hex = || format == RecordFormat::Hex || readable(bytes, allows_control).is_none();
        self.is_in_text(bytes)
            || self.hex.as_ref().is_some_and(|hex| hex.find(bytes).is_some() && is_hex())
    }
}
