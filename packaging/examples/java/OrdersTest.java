import com.fasterxml.jackson.databind.ObjectMapper;
import java.util.Map;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringSerializer;

public class OrdersTest {
    public static void main(String[] args) throws Exception {
        var cluster = new ProcessBuilder("headwater-platform", "test-cluster", "--brokers", "3", "--faults", "7")
                .redirectError(ProcessBuilder.Redirect.INHERIT).start();
        try {
            var ready = new ObjectMapper().readTree(cluster.inputReader().readLine());
            if (!ready.get("ok").asBoolean()) throw new IllegalStateException(ready.get("error").asText());

            Map<String, Object> config = Map.of("bootstrap.servers", ready.get("bootstrap_servers").asText());
            try (var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer())) {
                for (int order = 0; order < 10; order++) {
                    long offset = producer.send(new ProducerRecord<>("orders", "order " + order)).get().offset();
                    if (offset != order) throw new AssertionError("order " + order + " has offset " + offset);
                }
            }
        } finally {
            cluster.getOutputStream().close();
            cluster.waitFor();
        }
    }
}
