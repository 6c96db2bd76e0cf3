// Run it with: headwater-platform test-cluster --brokers 3 --faults 7 -- java -cp 'libs/*' OrdersTest.java
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringSerializer;

public class OrdersTest {
    public static void main(String[] args) throws Exception {
        // The file has the addresses, and the credentials of --sasl and --tls.
        var config = new java.util.Properties();
        try (var file = new java.io.FileInputStream(System.getenv("TEST_CLUSTER_PROPERTIES"))) {
            config.load(file);
        }
        try (var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer())) {
            for (int order = 0; order < 10; order++) {
                long offset = producer.send(new ProducerRecord<>("orders", "order " + order)).get().offset();
                if (offset != order) throw new AssertionError("order " + order + " has offset " + offset);
            }
        }
    }
}
