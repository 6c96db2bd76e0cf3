//! The tagged field of DescribeLogDirs in which a broker lists the stored entries that take no effect.

use crate::wire::TaggedFields;

/// The tag of the list in the response. An empty field with this tag in the request asks for the list alone.
const ENTRIES_TAG: u32 = 10_810;

/// An ACL, quota, user, config or pattern that takes no effect.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct IneffectiveEntry {
    /// The entry, the reason and the right spelling.
    pub subject: String,
    /// The command that repairs it. Empty if there is none.
    pub repair: String,
}

impl IneffectiveEntry {
    /// Asks for the list in the fields of a request.
    pub fn request(fields: &mut TaggedFields) {
        fields.insert(ENTRIES_TAG, Default::default());
    }

    /// Whether the fields of a request ask for it.
    pub fn is_requested(fields: &TaggedFields) -> bool {
        fields.get(ENTRIES_TAG).is_some()
    }

    /// Adds a list to the fields of a response. Its texts may be longer than the strings of Kafka's protocol.
    pub fn add_all(entries: &[Self], fields: &mut TaggedFields) {
        let mut bytes = Vec::new();
        for text in entries.iter().flat_map(|entry| [&entry.subject, &entry.repair]) {
            bytes.extend(u32::try_from(text.len()).unwrap_or(u32::MAX).to_be_bytes());
            bytes.extend(text.as_bytes());
        }
        fields.insert(ENTRIES_TAG, bytes.into());
    }

    /// Reads the list from the fields of a response. Apache Kafka and older brokers send none.
    pub fn find_all(fields: &TaggedFields) -> Vec<Self> {
        let mut rest: &[u8] = fields.get(ENTRIES_TAG).map(|bytes| &**bytes).unwrap_or_default();
        let mut text = || {
            let (length, after) = rest.split_first_chunk::<4>()?;
            let (text, after) = after.split_at_checked(u32::from_be_bytes(*length) as usize)?;
            rest = after;
            Some(String::from_utf8_lossy(text).into_owned())
        };
        std::iter::from_fn(|| Some(Self { subject: text()?, repair: text()? })).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_round_trips_and_a_torn_entry_is_left_out() {
        let entry =
            |subject: &str| IneffectiveEntry { subject: subject.into(), repair: "r".into() };
        let (sent, mut fields) = ([entry(""), entry("é\n")], TaggedFields::default());
        IneffectiveEntry::add_all(&sent, &mut fields);
        assert_eq!(IneffectiveEntry::find_all(&fields), sent);
        let whole = fields.get(ENTRIES_TAG).unwrap().clone();
        let mut torn = TaggedFields::default();
        torn.insert(ENTRIES_TAG, whole.slice(..whole.len() - 1));
        assert_eq!(IneffectiveEntry::find_all(&torn), [entry("")]);
    }
}
