import java.util.HexFormat;
import java.util.Map;
import java.util.SplittableRandom;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringSerializer;

/**
 * Writes random texts, ten for each millisecond of record time. It goes round the keys in a scattered order.
 *
 * <p>Arguments: BOOTSTRAP TOPIC RECORDS KEYS VALUE_BYTES FIRST_TIME_MS text|json
 */
public class Load {
    static final long PRIME = 618_031;

    public static void main(String[] words) {
        long records = Long.parseLong(words[2]), keys = Long.parseLong(words[3]), firstMs = Long.parseLong(words[5]);
        var bytes = new byte[Integer.parseInt(words[4]) / 2];
        var random = new SplittableRandom(1);
        Map<String, Object> settings = Map.of("bootstrap.servers", words[0], "batch.size", 500_000, "linger.ms", 50);
        try (var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
            for (long i = 0; i < records; i++) {
                random.nextBytes(bytes);
                var value = HexFormat.of().formatHex(bytes);
                if (words[6].equals("json")) {
                    value = "{\"id\":" + i + ",\"city\":\"city-" + i % 100 + "\",\"cents\":" + i % 1_000 + ",\"note\":\"" + value + "\"}";
                }
                var record = new ProducerRecord<>(words[1], null, firstMs + i / 10, "key-" + i * PRIME % keys, value);
                producer.send(record, (place, error) -> {
                    if (error != null) {
                        error.printStackTrace();
                        Runtime.getRuntime().halt(1);
                    }
                });
            }
        }
    }
}
