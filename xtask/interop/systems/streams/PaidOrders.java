import java.io.FileReader;
import java.io.IOException;
import java.time.Duration;
import java.util.Properties;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.kstream.JoinWindows;
import org.apache.kafka.streams.kstream.KStream;
import org.apache.kafka.streams.kstream.TimeWindows;

/**
 * Joins orders with their payments, and counts each customer's paid orders in windows.
 *
 * <p>Arguments: BOOTSTRAP GROUP_PROTOCOL ORDERS PAYMENTS PAID COUNTS [SETTINGS_FILE]
 */
public class PaidOrders {
    /** No record is late, so the output does not depend on the order in which partitions are read. */
    static final Duration GRACE = Duration.ofHours(1);

    public static void main(String[] words) throws IOException {
        var builder = new StreamsBuilder();
        KStream<String, String> orders = builder.stream(words[2]);
        KStream<String, String> payments = builder.stream(words[3]);
        KStream<String, String> paid = orders.join(payments, (customer, payment) -> customer + " " + payment,
                JoinWindows.ofTimeDifferenceAndGrace(Duration.ofSeconds(1), GRACE));
        paid.to(words[4]);
        paid.groupBy((order, value) -> value.split(" ")[0])
                .windowedBy(TimeWindows.ofSizeAndGrace(Duration.ofSeconds(1), GRACE))
                .count()
                .toStream()
                .mapValues((window, count) -> window.key() + " " + window.window().start() + " " + count)
                .selectKey((window, value) -> window.key())
                .to(words[5]);

        var settings = new Properties();
        settings.put("application.id", "paid-orders");
        settings.put("bootstrap.servers", words[0]);
        settings.put("group.protocol", words[1]);
        settings.put("processing.guarantee", "exactly_once_v2");
        settings.put("commit.interval.ms", 500);
        settings.put("default.key.serde", Serdes.StringSerde.class);
        settings.put("default.value.serde", Serdes.StringSerde.class);
        // Without a cache every step of a count reaches the output.
        settings.put("statestore.cache.max.bytes", 0);
        if (words[1].equals("classic")) {
            // The group waits this long for a killed member. A streams group takes the broker's setting.
            settings.put("session.timeout.ms", 10_000);
        }
        if (words.length > 6) {
            try (var file = new FileReader(words[6])) {
                settings.load(file);
            }
        }
        var streams = new KafkaStreams(builder.build(), settings);
        Runtime.getRuntime().addShutdownHook(new Thread(streams::close));
        streams.start();
    }
}
