//! Suggests the intended setting for an unknown name.

/// Maps librdkafka's setting names to Java's, which this client uses, where the two differ.
const LIBRDKAFKA_NAMES: [(&str, &str); 13] = [
    ("compression.codec", "compression.type"),
    ("fetch.message.max.bytes", "max.partition.fetch.bytes"),
    ("fetch.wait.max.ms", "fetch.max.wait.ms"),
    ("max.in.flight", "max.in.flight.requests.per.connection"),
    ("message.max.bytes", "max.request.size"),
    ("message.send.max.retries", "retries"),
    ("message.timeout.ms", "delivery.timeout.ms"),
    ("metadata.broker.list", "bootstrap.servers"),
    ("partitioner", "partitioner.class"),
    ("queue.buffering.max.kbytes", "buffer.memory"),
    ("queue.buffering.max.ms", "linger.ms"),
    ("request.required.acks", "acks"),
    ("topic.metadata.refresh.interval.ms", "metadata.max.age.ms"),
];

/// The setting in `known` that the user probably meant by `name`: the equivalent of a librdkafka name, or else the most
/// similar spelling.
pub(super) fn suggest_setting(
    name: &str,
    known: impl IntoIterator<Item = &'static str, IntoIter: Clone>,
) -> Option<&'static str> {
    let mut known = known.into_iter();
    let translated = LIBRDKAFKA_NAMES.iter().find(|(theirs, _)| *theirs == name);
    if let Some((_, ours)) = translated
        && known.clone().any(|one| one == *ours)
    {
        return Some(ours);
    }
    headwater_types::nearest(name, &mut known)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn typos_and_librdkafka_names_get_a_suggestion() {
        let known = ["linger.ms", "delivery.timeout.ms"];
        assert_eq!(suggest_setting("linger_msec", known), Some("linger.ms"));
        assert_eq!(suggest_setting("message.timeout.ms", known), Some("delivery.timeout.ms"));
        assert_eq!(suggest_setting("retention.ms", known), None);
    }
}
