//! A row or a record without its values, and its form as bytes that sort by key.

/// The digest of a field that holds the placeholder for an unavailable value.
pub(super) const UNAVAILABLE: u64 = 0;
/// The digest of null. Other digests are greater.
pub(super) const NULL: u64 = 1;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Entry {
    /// The topic's number in the report.
    pub topic: u32,
    /// The key as canonical JSON.
    pub key: Vec<u8>,
    pub side: Side,
    pub order: Order,
    /// A digest of the table's name. A truncation applies only to its own table.
    pub table: u64,
    pub state: State,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Side {
    /// A row of the scan.
    Row,
    /// A record that the topic had before the scan began.
    Settled,
    /// A later record. Its change may be older or newer than the scan's row.
    Recent,
}

/// The order of a topic's records. `time` never falls within a partition.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Order {
    pub time: u64,
    pub partition: u32,
    pub offset: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) enum State {
    #[default]
    Absent,
    /// The value shows no whole row.
    Unreadable,
    /// Pairs of the digests of a name and a value, sorted by name. A document's fields do not come from a schema.
    Present { fields: Vec<(u64, u64)>, is_document: bool },
}

impl Entry {
    /// The bytes of two entries compare as their topic, key, side and order do, except that shorter keys come first.
    pub fn encode(&self, out: &mut Vec<u8>) {
        out.extend(self.topic.to_be_bytes());
        out.extend((self.key.len() as u32).to_be_bytes());
        out.extend_from_slice(&self.key);
        out.push(self.side as u8);
        out.extend(self.order.time.to_be_bytes());
        out.extend(self.order.partition.to_be_bytes());
        out.extend(self.order.offset.to_be_bytes());
        out.extend(self.table.to_be_bytes());
        match &self.state {
            State::Absent => out.push(0),
            State::Unreadable => out.push(1),
            State::Present { fields, is_document } => {
                out.push(2 + u8::from(*is_document));
                for (name, value) in fields {
                    out.extend_from_slice(&name.to_be_bytes());
                    out.extend_from_slice(&value.to_be_bytes());
                }
            }
        }
    }

    pub fn decode(mut bytes: &[u8]) -> Option<Self> {
        fn take<const N: usize>(bytes: &mut &[u8]) -> Option<[u8; N]> {
            bytes.split_off(..N)?.try_into().ok()
        }
        let rest = &mut bytes;
        let number = |rest: &mut &[u8]| take(rest).map(u64::from_be_bytes);
        let topic = u32::from_be_bytes(take(rest)?);
        let length = u32::from_be_bytes(take(rest)?) as usize;
        let key = rest.split_off(..length)?.to_vec();
        let [side] = take(rest)?;
        let side = *[Side::Row, Side::Settled, Side::Recent].get(usize::from(side))?;
        let (time, partition) = (number(rest)?, u32::from_be_bytes(take(rest)?));
        let (order, table) = (Order { time, partition, offset: number(rest)? }, number(rest)?);
        let state = match take(rest)? {
            [0] => State::Absent,
            [1] => State::Unreadable,
            [kind] => {
                let fields = std::iter::from_fn(|| number(rest).zip(number(rest))).collect();
                State::Present { fields, is_document: kind == 3 }
            }
        };
        Some(Self { topic, key, side, order, table, state })
    }
}
