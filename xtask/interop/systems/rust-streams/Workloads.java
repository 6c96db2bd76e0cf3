import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.time.Duration;
import java.util.Properties;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.kstream.Grouped;
import org.apache.kafka.streams.kstream.JoinWindows;
import org.apache.kafka.streams.kstream.KStream;
import org.apache.kafka.streams.kstream.Materialized;
import org.apache.kafka.streams.kstream.Produced;
import org.apache.kafka.streams.kstream.StreamJoined;
import org.apache.kafka.streams.kstream.TimeWindows;
import org.apache.kafka.streams.state.Stores;

/**
 * The twins of the topologies in `crates/streams/examples/workloads.rs`, and of the queries in `round_sql_costs.py`.
 *
 * <p>Arguments: WORKLOAD BOOTSTRAP APPLICATION_ID [SETTING=VALUE ...]
 */
public class Workloads {
    static final ObjectMapper JSON = new ObjectMapper();

    static JsonNode read(String text) {
        try {
            return JSON.readTree(text);
        } catch (java.io.IOException error) {
            throw new java.io.UncheckedIOException(error);
        }
    }

    public static void main(String[] words) {
        var builder = new StreamsBuilder();
        KStream<String, String> input = builder.stream(words[0].equals("join") ? "left" : "input");
        var counts = Produced.with(Serdes.String(), Serdes.Long());
        switch (words[0]) {
            case "map" -> input.filter((key, value) -> !key.endsWith("0")).mapValues(value -> value.toUpperCase()).to("output");
            case "json-filter" -> input.mapValues(Workloads::read).filter((key, order) -> order.get("cents").asLong() >= 100)
                    .mapValues(order -> JSON.createObjectNode().put("ID", order.get("id").asLong())
                            .put("CITY", order.get("city").asText()).toString())
                    .to("output");
            case "json-count" -> input.mapValues(Workloads::read).groupByKey().count(Materialized.as("counts")).toStream()
                    .mapValues(count -> JSON.createObjectNode().put("N", count).toString()).to("output");
            case "count" -> input.groupByKey().count(Materialized.as("counts")).toStream().to("output", counts);
            case "count-in-memory" -> input.groupByKey().count(Materialized.as(Stores.inMemoryKeyValueStore("counts")))
                    .toStream().to("output", counts);
            case "join" -> input.join(builder.<String, String>stream("right"), (left, right) -> left + right,
                    JoinWindows.ofTimeDifferenceAndGrace(Duration.ofSeconds(1), Duration.ofMinutes(1)), StreamJoined.as("pairs"))
                    .to("output");
            case "totals" -> {
                var grouped = input.groupBy((key, value) -> key.toUpperCase(), Grouped.as("by-key"));
                grouped.count(Materialized.as("counts")).toStream().to("output", counts);
                grouped.windowedBy(TimeWindows.ofSizeAndGrace(Duration.ofHours(1), Duration.ofHours(1)))
                        .count(Materialized.as("hourly")).toStream((window, count) -> window.toString()).to("output", counts);
            }
            default -> throw new IllegalArgumentException(words[0]);
        }
        var settings = new Properties();
        settings.put("bootstrap.servers", words[1]);
        settings.put("application.id", words[2]);
        settings.put("processing.guarantee", "exactly_once_v2");
        settings.put("default.key.serde", Serdes.StringSerde.class);
        settings.put("default.value.serde", Serdes.StringSerde.class);
        for (int i = 3; i < words.length; i++) {
            settings.put(words[i].split("=", 2)[0], words[i].split("=", 2)[1]);
        }
        var streams = new KafkaStreams(builder.build(), settings);
        Runtime.getRuntime().addShutdownHook(new Thread(streams::close));
        streams.start();
    }
}
