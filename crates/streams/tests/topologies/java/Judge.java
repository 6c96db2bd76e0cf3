// Builds the topologies of random.rs in Kafka Streams, and prints all that they write.

import java.nio.file.*;
import java.time.*;
import java.util.*;
import java.util.function.*;
import org.apache.kafka.common.header.internals.RecordHeaders;
import org.apache.kafka.common.serialization.*;
import org.apache.kafka.common.utils.Bytes;
import org.apache.kafka.streams.*;
import org.apache.kafka.streams.kstream.*;
import org.apache.kafka.streams.processor.*;
import org.apache.kafka.streams.processor.api.ContextualProcessor;
import org.apache.kafka.streams.processor.api.ProcessorContext;
import org.apache.kafka.streams.processor.api.Record;
import org.apache.kafka.streams.state.*;
import org.apache.kafka.streams.test.TestRecord;

public class Judge {
    static final Serde<String> TEXT = Serdes.String();
    static final Initializer<String> INIT = () -> "init";
    static final Aggregator<String, String, String> ADD = (key, value, sum) -> mix(sum == null ? "init" : sum, value);
    static final Aggregator<String, String, String> SUBTRACT = (key, value, sum) -> mix(value, sum == null ? "init" : sum);
    static final Aggregator<String, String, Long> COUNT = (key, value, count) -> count == null ? 1 : count + 1;
    static final Reducer<String> REDUCE = (sum, value) -> keyOf(value) == null ? null : mix(sum, value);
    static final Merger<String, String> MERGE = (key, a, b) -> a.equals("init") ? b : mix(a, b);
    static final ValueJoiner<String, String, String> JOIN = Judge::mix;

    final Properties settings = new Properties();
    final StreamsBuilder builder;
    final List<KStream<String, String>> streams = new ArrayList<>();
    final List<KTable<String, String>> tables = new ArrayList<>();
    final GlobalKTable<String, String> global;
    final List<String[]> inputs = new ArrayList<>();
    final List<String> cachedStores;
    final boolean cached;
    int operators;

    public static void main(String[] arguments) throws Exception {
        Judge judge = null;
        for (String line : Files.readAllLines(Path.of(arguments[0]))) {
            String[] words = line.split(" ");
            switch (words[0]) {
                case "case" -> judge = new Judge(words);
                case "operator" -> judge.add(words);
                case "input" -> judge.inputs.add(words);
                default -> System.out.print(judge.run());
            }
        }
    }

    Judge(String[] words) {
        cached = Boolean.parseBoolean(words[1]);
        cachedStores = List.of(words);
        settings.put("application.id", "app");
        settings.put("bootstrap.servers", "localhost:1"); // The test driver opens no connection.
        settings.put("processing.guarantee", "exactly_once_v2"); // Commits write no checkpoint file.
        settings.put("default.key.serde", Serdes.StringSerde.class);
        settings.put("default.value.serde", Serdes.StringSerde.class);
        settings.put("dsl.store.suppliers.class", BuiltInDslStoreSuppliers.InMemoryDslStoreSuppliers.class);
        settings.put(StreamsConfig.InternalConfig.EMIT_INTERVAL_MS_KSTREAMS_OUTER_JOIN_SPURIOUS_RESULTS_FIX, 0L);
        builder = new StreamsBuilder(new TopologyConfig(new StreamsConfig(settings)));
        streams.add(builder.stream("s0"));
        streams.add(builder.stream("s1"));
        global = builder.globalTable("g", store("g"));
        tables.add(builder.table("t0", store("t0")));
        tables.add(builder.table("t1", store("t1")));
    }

    static int hash(String text) {
        return String.valueOf(text).hashCode() >>> 1;
    }

    static String mix(String a, String b) {
        int hash = hash(a + "+" + b);
        return String.valueOf(hash).repeat(hash % 9 == 0 ? 8 : 1);
    }

    static String keyOf(String value) {
        return hash(value) % 7 == 0 ? null : "k" + hash(value) % 3;
    }

    static boolean test(String key, String value) {
        return hash(value) % 4 != 0;
    }

    static <T> T pick(List<T> list, int back) {
        return list.get(list.size() - 1 - back % list.size());
    }

    static <K> KTable<K, String> printed(KTable<K, Long> counts) {
        return counts.mapValues(count -> count.toString());
    }

    <V, S extends StateStore> Materialized<String, V, S> store(String name) {
        var store = Materialized.<String, V, S>as(name).withKeySerde(TEXT);
        return cachedStores.contains(name) ? store : store.withCachingDisabled();
    }

    <V, S extends StateStore> Materialized<String, V, S> kept(String name) {
        return cached ? this.<V, S>store(name).withRetention(Duration.ofHours(1)) : store(name);
    }

    static <S extends StateStore> Materialized<String, Long, S> counts(Materialized<String, Long, S> store) {
        return store.withValueSerde(Serdes.Long());
    }

    @SuppressWarnings("unchecked")
    void add(String[] words) {
        String name = "n" + operators++;
        Object made = make(name, words);
        if (made instanceof KTable) {
            tables.add((KTable<String, String>) made);
            pick(tables, 0).toStream().to("out-" + name);
        } else {
            streams.add((KStream<String, String>) made);
            pick(streams, 0).to("out-" + name);
        }
    }

    Object make(String name, String[] words) {
        int variant = Integer.parseInt(words[2]), a = Integer.parseInt(words[3]), b = Integer.parseInt(words[4]);
        Duration size = Duration.ofMillis(Long.parseLong(words[5])), half = Duration.ofMillis(size.toMillis() / 2);
        Duration grace = Duration.ofMillis(Long.parseLong(words[6]));
        KStream<String, String> s = pick(streams, a), s2 = pick(streams, b);
        KTable<String, String> t = pick(tables, a), t2 = pick(tables, b);
        var window = JoinWindows.ofTimeDifferenceAndGrace(size, grace).before(b < 2 ? size : half);
        var joined = StreamJoined.<String, String, String>as(name).withName(name);
        Materialized<String, String, KeyValueStore<Bytes, byte[]>> store = store(name);
        var versioned = Materialized.<String, String>as(Stores.persistentVersionedKeyValueStore(name, size));
        Supplier<KGroupedStream<String, String>> group =
            () -> b < 2 ? s.groupByKey() : s.groupBy((k, v) -> keyOf(v), Grouped.as(name + "-a"));
        Supplier<CogroupedKStream<String, String>> cogroup =
            () -> group.get().cogroup(ADD).cogroup(s2.groupBy((k, v) -> k, Grouped.as(name + "-b")), SUBTRACT);
        Supplier<KGroupedTable<String, String>> regroup =
            () -> t.groupBy((k, v) -> KeyValue.pair(keyOf(v), v), Grouped.as(name + "-a"));
        boolean slides = words[1].equals("sliding");
        var hopping = TimeWindows.ofSizeAndGrace(size, grace).advanceBy(words[1].equals("hopping") ? half : size);
        var sliding = SlidingWindows.ofTimeDifferenceAndGrace(size, grace);
        var session = SessionWindows.ofInactivityGapAndGrace(size, grace);
        Supplier<TimeWindowedKStream<String, String>> windowed =
            () -> slides ? group.get().windowedBy(sliding) : group.get().windowedBy(hopping);
        Function<KTable<Windowed<String>, String>, Object> unwindowed = table -> {
            if (Boolean.parseBoolean(words[7])) {
                table = table.suppress(Suppressed.untilWindowCloses(Suppressed.BufferConfig.unbounded()).withName(name + "-held"));
            }
            table.toStream().to("windows-" + name);
            return table.toStream().map((k, v) -> KeyValue.pair(k.key(), v == null ? null : mix(v, "" + k.window().end())));
        };
        // Without its cache, Java passes the initial value on as the old value of a new row. Null avoids that.
        boolean hasCache = cachedStores.contains(name);
        Initializer<String> init = hasCache ? INIT : () -> null;
        Function<String, String> foreignKey = Judge::keyOf;
        TimestampExtractor time =
            (record, previous) -> record.key() == null || record.value() == null ? record.timestamp() : hash((String) record.value()) % 100;
        return switch (words[1] + variant) {
            case "stateless0" -> s.filter(Judge::test).peek((k, v) -> {});
            case "stateless1" -> s.map((k, v) -> KeyValue.pair(keyOf(v), k));
            case "stateless2" -> s.mapValues(v -> keyOf(v));
            case "stateless3" -> s.flatMap((k, v) -> List.of(KeyValue.pair(keyOf(v), k), KeyValue.pair(k, v)));
            case "stateless4" -> s.flatMapValues(v -> Arrays.asList(keyOf(v), v));
            case "stateless5" -> s.selectKey((k, v) -> keyOf(v));
            case "stateless6" -> s.merge(pick(streams, a + 1));
            case "stateless7" -> List.copyOf(new TreeMap<>(s.split().branch(Judge::test).defaultBranch()).values()).get(b % 2);
            case "stateless8" -> s.repartition(Repartitioned.as(name));
            case "tumbling0", "hopping0", "sliding0" -> unwindowed.apply(printed(hasCache
                ? windowed.get().count(kept(name)) : windowed.get().aggregate(() -> null, COUNT, counts(kept(name)))));
            case "tumbling1", "hopping1", "sliding1" -> unwindowed.apply(windowed.get().reduce(Judge::mix, kept(name)));
            case "tumbling2", "hopping2", "sliding2" -> unwindowed.apply(windowed.get().aggregate(init, ADD, kept(name)));
            case "tumbling3", "hopping3" -> unwindowed.apply(cogroup.get().windowedBy(hopping).aggregate(init, kept(name)));
            case "sliding3" -> unwindowed.apply(cogroup.get().windowedBy(sliding).aggregate(init, kept(name)));
            case "session0" -> unwindowed.apply(printed(group.get().windowedBy(session).count(kept(name))));
            case "session1" -> unwindowed.apply(group.get().windowedBy(session).reduce(Judge::mix, kept(name)));
            case "session2" -> unwindowed.apply(group.get().windowedBy(session).aggregate(INIT, ADD, MERGE, kept(name)));
            case "session3" -> unwindowed.apply(cogroup.get().windowedBy(session).aggregate(INIT, MERGE, kept(name)));
            case "join0" -> s.join(s2, JOIN, window, joined);
            case "join1" -> s.leftJoin(s2, JOIN, window, joined);
            case "join2" -> s.outerJoin(s2, JOIN, window, joined);
            case "lookup0" -> s.join(t2, JOIN, Joined.as(name));
            case "lookup1" -> s.leftJoin(t2, JOIN, Joined.as(name));
            case "lookup2" -> s.join(global, (k, v) -> keyOf(v), JOIN);
            case "lookup3" -> s.leftJoin(global, (k, v) -> keyOf(v), JOIN);
            case "derive0" -> t.filter(Judge::test);
            case "derive1" -> t.mapValues(v -> mix(v, null));
            case "derive2" -> t.mapValues(v -> v, store);
            case "derive3" -> t.toStream().mapValues(v -> v);
            case "derive4" -> t.mapValues(v -> v, store)
                .suppress(Suppressed.untilTimeLimit(size, Suppressed.BufferConfig.maxRecords(b + 1)).withName(name + "-held"))
                .toStream().mapValues(v -> v);
            case "process0", "process1" -> {
                builder.addStateStore(Stores.keyValueStoreBuilder(Stores.inMemoryKeyValueStore(name), TEXT, TEXT));
                var clock = variant == 0 ? PunctuationType.STREAM_TIME : PunctuationType.WALL_CLOCK_TIME;
                s.process(() -> collect(name, clock, size), Named.as(name), name).to("timed-" + name);
                yield s.filter(Judge::test);
            }
            case "table0" -> builder.table("in-" + name, Consumed.with(time), store);
            case "table1" -> builder.table("in-" + name, versioned);
            case "to-table0" -> s.toTable(Named.as(name), store);
            case "to-table1" -> s.toTable(Named.as(name), versioned);
            case "aggregate0" -> printed(hasCache
                ? group.get().count(store(name)) : group.get().aggregate(() -> null, COUNT, counts(store(name))));
            case "aggregate1" -> group.get().reduce(REDUCE, store);
            case "aggregate2" -> group.get().aggregate(init, ADD, store);
            case "aggregate3" -> cogroup.get().aggregate(init, store);
            case "regroup0" -> printed(regroup.get().count(store(name)));
            case "regroup1" -> regroup.get().reduce(REDUCE, (sum, value) -> mix(value, sum), store);
            case "regroup2" -> regroup.get().aggregate(INIT, ADD, SUBTRACT, store);
            case "table-join0" -> t.join(t2, JOIN);
            case "table-join1" -> t.leftJoin(t2, JOIN);
            case "table-join2" -> t.outerJoin(t2, JOIN);
            case "foreign0" -> t.join(t2, foreignKey, JOIN, TableJoined.as(name), store);
            case "foreign1" -> t.leftJoin(t2, foreignKey, JOIN, TableJoined.as(name), store);
            default -> throw new IllegalArgumentException(words[1]);
        };
    }

    static ContextualProcessor<String, String, String, String> collect(String name, PunctuationType clock, Duration size) {
        return new ContextualProcessor<>() {
            KeyValueStore<String, String> store;

            public void init(ProcessorContext<String, String> context) {
                super.init(context);
                store = context.getStateStore(name);
                context.schedule(size, clock, now -> {
                    try (var rows = store.all()) {
                        rows.forEachRemaining(row -> {
                            store.delete(row.key);
                            context.forward(new Record<>(row.key, row.value, now));
                        });
                    }
                });
            }

            public void process(Record<String, String> record) {
                if (record.key() == null) context().forward(record);
                else store.put(record.key(), mix(store.get(record.key()), record.value()));
            }
        };
    }

    static String hex(byte[] bytes) {
        return bytes == null ? "null" : HexFormat.of().formatHex(bytes);
    }

    static String orNull(String word) {
        return word.equals("null") ? null : word;
    }

    StringBuilder run() {
        Topology topology = builder.build();
        var out = new StringBuilder("case\n" + topology.describe());
        try (var driver = new TopologyTestDriver(topology, settings, Instant.EPOCH)) {
            for (int step = 0; step < inputs.size(); step++) {
                String[] input = inputs.get(step);
                var headers = new RecordHeaders();
                if (input[5].equals("1")) headers.add("h", String.valueOf(step).getBytes());
                driver.createInputTopic(input[1], TEXT.serializer(), TEXT.serializer())
                    .pipeInput(new TestRecord<>(orNull(input[2]), orNull(input[3]), headers, Long.valueOf(input[4])));
                if (step % 4 == 0) driver.advanceWallClockTime(Duration.ofMillis(7));
                for (String topic : new TreeSet<>(driver.producedTopicNames())) {
                    for (String line : read(driver, topic)) out.append(step + " " + topic + " " + line + "\n");
                }
            }
            double dropped = driver.metrics().values().stream()
                .filter(metric -> metric.metricName().name().equals("dropped-records-total"))
                .filter(metric -> metric.metricName().tags().get("task-id").equals("0_0"))
                .mapToDouble(metric -> (Double) metric.metricValue()).sum();
            return out.append("dropped " + (long) dropped + "\n");
        } catch (RuntimeException error) {
            return out.append(error + " " + error.getCause() + "\n");
        }
    }

    static List<String> read(TopologyTestDriver driver, String topic) {
        boolean isBuffer = topic.contains("-held-");
        var lines = new ArrayList<String>();
        var bytes = new ByteArrayDeserializer();
        for (var record : driver.createOutputTopic(topic, bytes, bytes).readRecordsToList()) {
            String line = hex(record.key()) + " " + hex(record.value()) + " " + (isBuffer ? 0 : record.timestamp());
            for (var header : record.headers()) line += " " + header.key() + "=" + hex(header.value());
            lines.add(line);
        }
        if (isBuffer) Collections.sort(lines);
        return lines;
    }
}
