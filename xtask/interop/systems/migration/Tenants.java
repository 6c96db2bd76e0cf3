import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.nio.file.Files;
import java.time.Duration;
import java.util.*;
import java.util.concurrent.*;
import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.*;
import org.apache.kafka.common.acl.*;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.errors.*;
import org.apache.kafka.common.quota.*;
import org.apache.kafka.common.resource.*;
import org.apache.kafka.common.serialization.*;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.StreamsConfig;
import org.apache.kafka.streams.kstream.Consumed;
import org.apache.kafka.streams.kstream.Materialized;
import org.apache.kafka.streams.state.Stores;

/** The users of a cluster that is migrated. Each line of the input is a command and a cluster's address. Its answer ends with "ok" or "failed". */
public class Tenants {
    static final List<String> USERS = List.of("alice", "bob", "carol", "dave");
    static final List<String> TOPICS = List.of("orders", "salaries", "prices", "jobs", "dlq.jobs", "clicks", "counter-counts-changelog");
    static final List<String> CONFIGS = List.of("cleanup.policy", "retention.ms", "max.decompressed.message.bytes", "max.message.bytes",
        "errors.deadletterqueue.group.enable");
    static final Map<String, Map<String, String>> GROUPS = new TreeMap<>(Map.of(
        "classic", Map.of(),
        "consumer", Map.of("consumer.session.timeout.ms", "50000"),
        "workers", Map.of("share.isolation.level", "read_committed", "share.auto.offset.reset", "earliest", "errors.deadletterqueue.topic.name", "dlq.jobs"),
        "counter", Map.of("streams.assignor.name", "sticky", "streams.initial.rebalance.delay.ms", "0")));
    static final Duration POLL = Duration.ofMillis(100);
    static String at;
    static KafkaProducer<String, String> open;

    public static void main(String[] arguments) throws Exception {
        var input = new BufferedReader(new InputStreamReader(System.in));
        for (String line; (line = input.readLine()) != null;) {
            String[] words = line.split(" ");
            at = words[1];
            try (Admin admin = Admin.create(login("admin"))) {
                switch (words[0]) {
                    case "users" -> users(admin, USERS);
                    case "fill" -> fill(admin);
                    case "begin" -> open = write("open", "orders", "open", 3);
                    case "commit" -> end(open, true);
                    case "leave" -> open.close(Duration.ZERO);
                    case "replace" -> end(write("open", "orders", "replaced", 1), true);
                    case "describe" -> describe(admin);
                    case "resume" -> resume();
                    default -> throw new IllegalArgumentException(line);
                }
                System.out.println("ok");
            } catch (Exception error) {
                error.printStackTrace();
                System.out.println(error.toString().replace('\n', ' ') + "\nfailed");
            }
        }
        Runtime.getRuntime().halt(0);
    }

    static Map<String, Object> login(String user, String... more) {
        String module = user.equals("admin") ? "plain.Plain" : "scram.Scram";
        Map<String, Object> settings = new HashMap<>(Map.of("bootstrap.servers", at, "security.protocol", "SASL_PLAINTEXT",
            "sasl.mechanism", user.equals("admin") ? "PLAIN" : "SCRAM-SHA-256", "sasl.jaas.config",
            "org.apache.kafka.common.security.%sLoginModule required username=\"%s\" password=\"%2$s-secret\";".formatted(module, user)));
        for (int index = 0; index < more.length; index += 2) settings.put(more[index], more[index + 1]);
        return settings;
    }

    static void users(Admin admin, List<String> names) throws Exception {
        var scram = new ScramCredentialInfo(ScramMechanism.SCRAM_SHA_256, 4096);
        admin.alterUserScramCredentials(names.stream().<UserScramCredentialAlteration>map(
            name -> new UserScramCredentialUpsertion(name, scram, name + "-secret")).toList()).all().get();
    }

    static AclBinding acl(String text) {
        String[] words = text.toUpperCase().split(" "), given = text.split(" ");
        var resource = new ResourcePattern(ResourceType.valueOf(words[4]), given[5], words.length > 6 ? PatternType.PREFIXED : PatternType.LITERAL);
        return new AclBinding(resource, new AccessControlEntry("User:" + given[1], given[2], AclOperation.valueOf(words[3]), AclPermissionType.valueOf(words[0])));
    }

    static void configure(Admin admin, ConfigResource.Type type, String name, Map<String, String> configs) throws Exception {
        var changes = configs.entrySet().stream().map(one -> new AlterConfigOp(new ConfigEntry(one.getKey(), one.getValue()),
            one.getValue().isEmpty() ? AlterConfigOp.OpType.DELETE : AlterConfigOp.OpType.SET)).toList();
        admin.incrementalAlterConfigs(Map.of(new ConfigResource(type, name), changes)).all().get();
    }

    static void fill(Admin admin) throws Exception {
        users(admin, USERS);
        users(admin, List.of("mirror", "retired"));
        var revoked = acl("allow dave * read topic salaries");
        List<AclBinding> acls = new ArrayList<>(List.of(revoked));
        for (String text : List.of("allow alice 127.0.0.0/8 read topic *", "allow alice 127.0.0.0/8 read group *",
                "allow bob * all topic *", "deny bob 127.0.0.0/8 read topic salaries", "deny bob 10.0.0.0/8 read topic orders",
                "allow carol 10.0.0.0/8 read topic orders", "allow carol 2001:db8::/32 read topic prices", "allow carol 127.0.0.0/30 write topic sal prefixed",
                "allow dave 127.0.0.1 describe cluster kafka-cluster",
                // These are the permissions in docs/operating/mirroring.md.
                "allow mirror * read topic *", "allow mirror * describe_configs topic *", "allow mirror * describe group *", "allow mirror * describe_configs group *",
                "allow mirror * describe cluster kafka-cluster", "allow mirror * describe_configs cluster kafka-cluster")) acls.add(acl(text));
        admin.createAcls(acls).all().get();
        short all = 3;
        admin.createTopics(List.of(new NewTopic("orders", 3, all).configs(Map.of("max.decompressed.message.bytes", "5000000", "max.message.bytes", "9000")),
            new NewTopic("salaries", 1, all).configs(Map.of("retention.ms", "-1")), new NewTopic("prices", 1, all).configs(Map.of("cleanup.policy", "compact")),
            new NewTopic("jobs", 1, all), new NewTopic("dlq.jobs", 1, all).configs(Map.of("errors.deadletterqueue.group.enable", "true")),
            new NewTopic("clicks", 1, all), new NewTopic("deleted", 1, all).configs(Map.of("retention.ms", "1000")))).all().get();
        for (var group : GROUPS.entrySet()) configure(admin, ConfigResource.Type.GROUP, group.getKey(), group.getValue());
        configure(admin, ConfigResource.Type.BROKER, "", Map.of("log.retention.ms", "999999999", "vendor.plugin.rule", "on"));
        admin.alterClientQuotas(List.of(quota(Map.of("user", "alice"), "consumer_byte_rate", 5e7), quota(Map.of("user", "bob"), "producer_byte_rate", 1e7),
            quota(Collections.singletonMap("client-id", null), "producer_byte_rate", 9e7), quota(Map.of("ip", "10.1.2.3"), "connection_creation_rate", 5.0))).all().get();

        for (String topic : List.of("orders", "salaries", "prices", "jobs", "clicks")) end(write("teller", topic, "early", 3), true);
        for (String group : List.of("classic", "consumer")) read(group, 3);
        work("early-2");
        count(3);
        for (String topic : List.of("orders", "jobs", "clicks")) {
            end(write("teller", topic, "aborted", 2), false);
            end(write("teller", topic, "late", 3), true);
        }

        // What is removed must stay removed.
        admin.deleteAcls(List.of(revoked.toFilter())).all().get();
        admin.deleteTopics(List.of("deleted")).all().get();
        admin.alterUserScramCredentials(List.of(new UserScramCredentialDeletion("retired", ScramMechanism.SCRAM_SHA_256))).all().get();
        admin.alterClientQuotas(List.of(quota(Map.of("user", "bob"), "producer_byte_rate", null))).all().get();
        configure(admin, ConfigResource.Type.TOPIC, "orders", Map.of("max.message.bytes", ""));
    }

    static ClientQuotaAlteration quota(Map<String, String> entity, String name, Double value) {
        return new ClientQuotaAlteration(new ClientQuotaEntity(entity), List.of(new ClientQuotaAlteration.Op(name, value)));
    }

    /** Begins a transaction, and writes to the partitions in turn. */
    static KafkaProducer<String, String> write(String id, String topic, String prefix, int count) throws Exception {
        var producer = new KafkaProducer<>(login("admin", "transactional.id", id, "transaction.timeout.ms", "900000"), new StringSerializer(), new StringSerializer());
        producer.initTransactions();
        producer.beginTransaction();
        int partitions = producer.partitionsFor(topic).size();
        for (int index = 0; index < count; index++) producer.send(new ProducerRecord<>(topic, index % partitions, "key", prefix + "-" + index)).get();
        return producer;
    }

    static void end(KafkaProducer<String, String> producer, boolean commits) {
        if (commits) producer.commitTransaction(); else producer.abortTransaction();
        producer.close();
    }

    static KafkaConsumer<String, String> consumer(String user, String... more) {
        var settings = login(user, more);
        settings.put("auto.offset.reset", "earliest");
        settings.put("fetch.max.wait.ms", "50");
        return new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer());
    }

    static void until(String goal, Callable<Boolean> step) throws Exception {
        long end = System.nanoTime() + TimeUnit.SECONDS.toNanos(120);
        while (!step.call()) if (System.nanoTime() > end) throw new IllegalStateException("waited in vain for " + goal);
    }

    /** A member of the group reads at least so many orders, and then to the end. The group's name is its protocol. */
    static List<String> read(String group, int count) throws Exception {
        List<String> values = new ArrayList<>();
        try (var member = consumer("alice", "group.id", group, "group.protocol", group, "isolation.level", "read_committed")) {
            member.subscribe(List.of("orders"));
            until("the orders of " + group, () -> {
                member.poll(POLL).forEach(record -> values.add(record.value()));
                return values.size() >= count && isAtEnd(member);
            });
            member.commitSync();
        }
        Collections.sort(values);
        return values;
    }

    static boolean isAtEnd(KafkaConsumer<String, String> consumer) {
        return consumer.endOffsets(consumer.assignment()).entrySet().stream().allMatch(end -> consumer.position(end.getKey()) >= end.getValue());
    }

    static List<String> work(String last) throws Exception {
        List<String> values = new ArrayList<>();
        try (var worker = new KafkaShareConsumer<>(login("alice", "group.id", "workers"), new StringDeserializer(), new StringDeserializer())) {
            worker.subscribe(List.of("jobs"));
            until("the job " + last, () -> {
                worker.poll(POLL).forEach(record -> values.add(record.value()));
                return values.contains(last);
            });
            for (var error : worker.commitSync().values()) if (error.isPresent()) throw error.get();
        }
        return values;
    }

    /** Runs a Streams application without local state, until it has counted so many further clicks. */
    static List<Long> count(int clicks) throws Exception {
        List<Long> counts = new CopyOnWriteArrayList<>();
        var done = new CountDownLatch(clicks);
        var builder = new StreamsBuilder();
        builder.stream("clicks", Consumed.with(Serdes.String(), Serdes.String())).groupByKey()
            .count(Materialized.<String, Long>as(Stores.inMemoryKeyValueStore("counts")).withCachingDisabled())
            .toStream().foreach((key, count) -> {
                counts.add(count);
                done.countDown();
            });
        var settings = login("admin", "application.id", "counter", "group.protocol", "streams", "replication.factor", "3",
            "processing.guarantee", "exactly_once_v2", "state.dir", Files.createTempDirectory("state").toString());
        var streams = new KafkaStreams(builder.build(), new StreamsConfig(settings));
        streams.start();
        boolean hasAll = done.await(120, TimeUnit.SECONDS);
        streams.close(org.apache.kafka.streams.CloseOptions.groupMembershipOperation(org.apache.kafka.streams.CloseOptions.GroupMembershipOperation.LEAVE_GROUP));
        if (!hasAll) throw new IllegalStateException("the counts are " + counts);
        return counts;
    }

    static void resume() throws Exception {
        for (String group : List.of("classic", "consumer")) System.out.println(group + " " + String.join(" ", read(group, 3)));
        System.out.println("share " + String.join(" ", work("late-2")));
        System.out.println("streams " + count(3));
    }

    static void describe(Admin admin) throws Exception {
        Set<String> lines = new TreeSet<>();
        lines.add("topics " + new TreeSet<>(admin.listTopics().names().get()));
        for (var topic : admin.describeTopics(TOPICS).allTopicNames().get().values()) {
            var resource = new ConfigResource(ConfigResource.Type.TOPIC, topic.name());
            Config configs = admin.describeConfigs(List.of(resource)).all().get().get(resource);
            for (String name : CONFIGS) lines.add("config " + topic.name() + " " + name + "=" + configs.get(name).value());
            lines.add("topic " + topic.name() + " " + topic.topicId() + " " + topic.partitions().size());
        }
        for (String isolation : List.of("read_committed", "read_uncommitted")) {
            try (var reader = consumer("admin", "isolation.level", isolation)) {
                reader.assign(TOPICS.stream().flatMap(topic -> reader.partitionsFor(topic).stream()).map(one -> new TopicPartition(one.topic(), one.partition())).toList());
                until("all records", () -> {
                    reader.poll(POLL).forEach(one -> lines.add("%s %s-%d@%d %d %s".formatted(isolation, one.topic(), one.partition(), one.offset(), one.timestamp(),
                        one.value().replaceAll("\\p{Cntrl}", "."))));
                    return isAtEnd(reader);
                });
            }
        }
        for (String group : GROUPS.keySet()) {
            var resource = new ConfigResource(ConfigResource.Type.GROUP, group);
            for (ConfigEntry one : admin.describeConfigs(List.of(resource)).all().get().get(resource).entries()) {
                if (one.source() == ConfigEntry.ConfigSource.DYNAMIC_GROUP_CONFIG) lines.add("group " + group + " " + one.name() + "=" + one.value());
            }
            if (group.equals("workers")) continue;
            admin.listConsumerGroupOffsets(group).partitionsToOffsetAndMetadata().get()
                .forEach((partition, offset) -> lines.add("offset " + group + " " + partition + " " + offset.offset()));
        }
        admin.describeAcls(AclBindingFilter.ANY).values().get().forEach(acl -> lines.add("acl " + acl));
        admin.describeClientQuotas(ClientQuotaFilter.all()).entities().get().forEach((entity, values) -> lines.add("quota " + entity + " " + values));
        for (String user : USERS) access(user, lines);
        try (Admin retired = Admin.create(login("retired"))) {
            lines.add("access retired " + outcome(retired.describeCluster().clusterId()));
        }
        lines.forEach(System.out::println);
    }

    static void access(String user, Set<String> lines) throws Exception {
        try (Admin own = Admin.create(login(user)); var reader = consumer(user)) {
            lines.add("access " + user + " acls " + outcome(own.describeAcls(AclBindingFilter.ANY).values().thenApply(acls -> "listed")));
            for (String topic : List.of("orders", "salaries", "prices")) {
                var described = own.describeTopics(List.of(topic), new DescribeTopicsOptions().includeAuthorizedOperations(true)).topicNameValues().get(topic);
                lines.add("access " + user + " " + topic + " " + outcome(described.thenApply(one -> new TreeSet<>(one.authorizedOperations()))));
                try {
                    reader.assign(List.of(new TopicPartition(topic, 0)));
                    until("a record", () -> !reader.poll(POLL).isEmpty());
                    lines.add("reads " + user + " " + topic);
                } catch (TopicAuthorizationException denied) {
                    if (!denied.unauthorizedTopics().contains(topic)) throw denied;
                }
            }
        }
    }

    static String outcome(KafkaFuture<?> answer) throws Exception {
        try {
            return answer.get().toString();
        } catch (ExecutionException error) {
            if (error.getCause() instanceof AuthorizationException || error.getCause() instanceof AuthenticationException) return "denied";
            throw error;
        }
    }
}
