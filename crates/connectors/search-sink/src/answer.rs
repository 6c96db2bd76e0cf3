//! The meaning of the server's answers, for a whole request and for each document.

use crate::action::Verb;
use headwater_connector::{Error, Json};

const REASON_CHARS_MAX: usize = 1000;

/// The types of error that name a fault of the document.
const OF_DOCUMENT: &[&str] = &[
    "action_request_validation_exception",
    "document_parsing_exception",
    "json_parse_exception",
    "mapper_exception",
    "mapper_parsing_exception",
    "parse_exception",
    "strict_dynamic_mapping_exception",
    "x_content_parse_exception",
];

/// An `illegal_argument_exception` with one of these texts would meet every document.
const OF_INDEX: &[&str] =
    &["op_type", "no write index", "pipeline with id", "require_alias", "custom routing"];

/// The answer to a request, or one item of the answer to `_bulk`.
pub(crate) struct Answer {
    pub status: u16,
    /// Null, if it is no JSON.
    pub body: Json,
}

/// The fate of one document.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    Written,
    /// The server keeps the document that it has.
    Conflict,
    Retry,
    Malformed,
    /// Somebody has deleted the index.
    Gone,
    Fatal,
}

impl Answer {
    fn text(&self, pointer: &str) -> &str {
        self.body.pointer(pointer).and_then(Json::as_str).unwrap_or_default()
    }

    /// The type of the error.
    pub fn kind(&self) -> &str {
        self.text("/error/type")
    }

    /// The index of an error. For a data stream it is the backing index.
    pub fn index(&self) -> &str {
        self.text("/error/index")
    }

    /// The version that has caused a conflict.
    pub fn stored_version(&self) -> Option<i64> {
        let (_, rest) = self.text("/error/reason").rsplit_once("current version [")?;
        rest.split_once(']')?.0.parse().ok()
    }

    /// Whether a processor of an ingest pipeline has failed on the document. The status is often 500 then.
    fn is_of_processor(&self) -> bool {
        self.status != 429
            && (self.kind() == "fail_processor_exception"
                || self.body.pointer("/error/header/processor_type").is_some())
    }

    pub fn reason(&self) -> String {
        let parts =
            ["/error", "/error/type", "/error/reason", "/error/caused_by/reason", "/message"];
        let parts = parts.into_iter().map(|it| self.text(it)).filter(|it| !it.is_empty());
        let text = parts.fold(format!("status {}", self.status), |all, it| all + ": " + it);
        text.chars().take(REASON_CHARS_MAX).collect()
    }

    pub fn is_success(&self) -> bool {
        (200..300).contains(&self.status)
    }

    /// Whether the same request may succeed later.
    pub fn may_pass(&self) -> bool {
        matches!(self.status, 408 | 429 | 500 | 502..=504)
            || matches!(self.kind(), "cluster_block_exception" | "index_closed_exception")
    }

    /// Whether the size of the request, or one of its documents, has made the server refuse all of it.
    pub fn needs_split(&self) -> bool {
        self.status == 413 || (self.status == 400 && OF_DOCUMENT.contains(&self.kind()))
    }

    pub fn error(&self, deed: &str) -> Error {
        let fix = match self.status {
            401 => "; check connection.username and connection.password",
            403 if !self.may_pass() => "; give the user this permission",
            _ => "",
        };
        let message = format!("the connector cannot {deed}: {}{fix}", self.reason());
        if self.may_pass() { Error::transient(message) } else { Error::fatal(message) }
    }

    pub fn accepted(self, deed: &str) -> Result<Json, Error> {
        if self.is_success() { Ok(self.body) } else { Err(self.error(deed)) }
    }

    /// One answer for each of `count` documents.
    pub fn items(self, count: usize) -> Result<Vec<Self>, Error> {
        let item = |item: &mut Json| {
            let body = item.as_object_mut()?.values_mut().next()?.take();
            Some(Self { status: body.get("status")?.as_u64()?.try_into().ok()?, body })
        };
        let mut body = self.accepted("write")?;
        let items = body.get_mut("items").and_then(Json::as_array_mut);
        let items = items.and_then(|it| it.iter_mut().map(item).collect::<Option<Vec<_>>>());
        items
            .filter(|items| items.len() == count)
            .ok_or_else(|| Error::transient("the server's answer does not list each document"))
    }

    pub fn verdict(&self, verb: Verb) -> Verdict {
        match (self.status, self.kind()) {
            (200..300, _) => Verdict::Written,
            (404, "" | "index_not_found_exception") if verb == Verb::Delete => Verdict::Written,
            (404, "index_not_found_exception") => Verdict::Gone,
            // An update has no version, so it has lost a race with another writer.
            (409, _) if verb == Verb::Update => Verdict::Retry,
            (409, "version_conflict_engine_exception") => Verdict::Conflict,
            (_, kind) if OF_DOCUMENT.contains(&kind) || self.is_of_processor() => {
                Verdict::Malformed
            }
            _ if self.may_pass() => Verdict::Retry,
            (400, "illegal_argument_exception")
                if !OF_INDEX.iter().any(|it| self.text("/error/reason").contains(it)) =>
            {
                Verdict::Malformed
            }
            _ => Verdict::Fatal,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use headwater_connector::json;

    #[test]
    fn each_error_has_its_verdict() {
        use Verb::{Create, Delete, Index, Update};
        use Verdict::{Conflict, Fatal, Gone, Malformed, Retry, Written};
        for (verb, status, kind, reason, expected) in [
            (Index, 201, "", "", Written),
            (Delete, 404, "", "", Written),
            (Index, 404, "index_not_found_exception", "", Gone),
            (Index, 409, "version_conflict_engine_exception", "", Conflict),
            (Create, 409, "version_conflict_engine_exception", "", Conflict),
            (Update, 409, "version_conflict_engine_exception", "", Retry),
            (Index, 429, "es_rejected_execution_exception", "", Retry),
            (Index, 503, "unavailable_shards_exception", "", Retry),
            (Index, 403, "cluster_block_exception", "", Retry),
            (Index, 400, "index_closed_exception", "", Retry),
            (Index, 400, "mapper_parsing_exception", "", Malformed),
            (Index, 500, "fail_processor_exception", "", Malformed),
            (Index, 500, "i_o_exception", "", Retry),
            (Index, 400, "document_parsing_exception", "", Malformed),
            (Index, 400, "illegal_argument_exception", "immense term", Malformed),
            (Index, 400, "illegal_argument_exception", "no write index is defined", Fatal),
            (Index, 400, "validation_exception", "maximum shards open", Fatal),
            (Index, 403, "security_exception", "", Fatal),
        ] {
            let answer =
                Answer { status, body: json!({"error": {"type": kind, "reason": reason}}) };
            assert_eq!(answer.verdict(verb), expected, "{status} {kind} {reason}");
        }
    }

    #[test]
    fn an_answer_must_list_each_document() {
        let one = json!({"items": [{"index": {"status": 201}}]});
        assert_eq!(Answer { status: 200, body: one.clone() }.items(1).unwrap().len(), 1);
        for body in [one, Json::Null, json!({"items": [{"index": {}}, {"index": {}}]})] {
            assert!(Answer { status: 200, body }.items(2).err().unwrap().is_transient());
        }
    }
}
