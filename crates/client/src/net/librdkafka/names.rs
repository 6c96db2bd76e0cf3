//! Classifies the settings of librdkafka 2.12, except those for TLS and SASL.

/// The settings that the producer, the consumer or both translate. As in librdkafka, a producer ignores those of
/// consumers with a warning, and the other way round.
pub(super) const TRANSLATED: &str = "
    acks allow.auto.create.topics auto.commit.interval.ms auto.offset.reset batch.size bootstrap.servers check.crcs
    client.id client.rack compression.level compression.type connections.max.idle.ms enable.auto.commit
    enable.idempotence fetch.max.bytes fetch.min.bytes fetch.wait.max.ms group.id group.instance.id group.protocol
    group.remote.assignor heartbeat.interval.ms isolation.level linger.ms max.in.flight max.partition.fetch.bytes
    max.poll.interval.ms message.max.bytes message.timeout.ms partition.assignment.strategy partitioner
    queue.buffering.max.kbytes queued.max.messages.kbytes receive.message.max.bytes reconnect.backoff.max.ms
    reconnect.backoff.ms request.timeout.ms retries retry.backoff.max.ms retry.backoff.ms session.timeout.ms
    socket.connection.setup.timeout.ms socket.timeout.ms topic.metadata.refresh.interval.ms transaction.timeout.ms
    transactional.id";

/// Settings that change delivery in a way that these clients do not offer. Only librdkafka's default is accepted.
pub(super) const RESTRICTED: &str = "
    auto.commit.enable enable.auto.offset.store enable.gapless.guarantee enable.partition.eof group.protocol.type
    offset.store.method plugin.library.paths queuing.strategy topic.blacklist";

/// Settings that tune librdkafka's logs, sockets and queues. They are ignored with a warning.
pub(super) const TUNING: &str = "
    api.version.fallback.ms api.version.request api.version.request.timeout.ms batch.num.messages
    broker.address.family broker.address.ttl broker.version.fallback builtin.features client.dns.lookup
    client.software.name client.software.version consume.callback.max.messages coordinator.query.interval.ms debug
    delivery.report.only.error enable.metrics.push enable.random.seed enable.sparse.connections enabled_events
    fetch.error.backoff.ms fetch.queue.backoff.ms internal.termination.signal log.connection.close log.queue
    log.thread.name log_level message.copy.max.bytes metadata.max.age.ms metadata.recovery.rebootstrap.trigger.ms
    metadata.recovery.strategy metadata.request.timeout.ms offset.store.path offset.store.sync.interval.ms
    produce.offset.report queue.buffering.backpressure.threshold queue.buffering.max.messages queued.min.messages
    reconnect.backoff.jitter.ms socket.blocking.max.ms socket.keepalive.enable socket.max.fails socket.nagle.disable
    socket.receive.buffer.bytes socket.send.buffer.bytes statistics.interval.ms sticky.partitioning.linger.ms
    topic.metadata.propagation.max.ms topic.metadata.refresh.fast.cnt topic.metadata.refresh.fast.interval.ms
    topic.metadata.refresh.sparse";

/// Topic settings, which may have the prefix `topic.`.
const TOPIC_SETTINGS: &str = "
    acks auto.commit.enable auto.offset.reset compression.level compression.type message.timeout.ms
    offset.store.method partitioner queuing.strategy request.timeout.ms";

/// Pairs of an alias and the name that the lists above use.
const ALIASES: [(&str, &str); 8] = [
    ("compression.codec", "compression.type"),
    ("delivery.timeout.ms", "message.timeout.ms"),
    ("fetch.message.max.bytes", "max.partition.fetch.bytes"),
    ("max.in.flight.requests.per.connection", "max.in.flight"),
    ("message.send.max.retries", "retries"),
    ("metadata.broker.list", "bootstrap.servers"),
    ("queue.buffering.max.ms", "linger.ms"),
    ("request.required.acks", "acks"),
];

pub(super) fn all() -> impl Iterator<Item = &'static str> + Clone {
    let names = [TRANSLATED, RESTRICTED, TUNING].into_iter().flat_map(str::split_whitespace);
    names.chain(ALIASES.map(|(alias, _)| alias))
}

/// Resolves an alias and the prefix `topic.`. Returns `None` if the setting is unknown.
pub(super) fn canonical(name: &str) -> Option<&'static str> {
    let find = |name: &str| match ALIASES.iter().find(|(alias, _)| *alias == name) {
        Some(&(_, known)) => Some(known),
        None => all().find(|known| *known == name),
    };
    find(name).or_else(|| {
        find(name.strip_prefix("topic.")?).filter(|name| contains(TOPIC_SETTINGS, name))
    })
}

pub(super) fn contains(list: &str, name: &str) -> bool {
    list.split_whitespace().any(|known| known == name)
}
