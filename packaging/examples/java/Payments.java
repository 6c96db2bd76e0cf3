// Writes a record, and reads it in a consumer group. Apache Kafka's client needs no setting for Headwater.
// Start the demo, fetch the client and its logging API, and run this file:
//
//   $ mvn -q dependency:copy -Dartifact=org.apache.kafka:kafka-clients:4.4.0 -DoutputDirectory=libs
//   $ mvn -q dependency:copy -Dartifact=org.slf4j:slf4j-api:2.0.18 -DoutputDirectory=libs
//   $ java -cp 'libs/*' Payments.java localhost:9092
//   wrote offset 0
//   read 42: a payment
//
// SLF4J also warns that it has no logger, which is harmless here. The broker creates the topic at its first use.
//
// When get() returns, the record is on disk. A real producer should not wait after each record, because records that are
// sent together share a sync. A real consumer polls in a loop, and commits after it has processed the records.
// For a secured cluster, add the properties of step 4 in docs/operating/production.md.
import java.time.Duration;
import java.util.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.serialization.*;

public class Payments {
    public static void main(String[] args) throws Exception {
        var config = new Properties();
        config.put("bootstrap.servers", args[0]);
        try (var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer())) {
            var written = producer.send(new ProducerRecord<>("payments", "42", "a payment")).get();
            System.out.println("wrote offset " + written.offset());
        }

        config.put("group.id", "billing");
        config.put("auto.offset.reset", "earliest");
        config.put("enable.auto.commit", "false");
        try (var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer())) {
            consumer.subscribe(List.of("payments"));
            for (var record : consumer.poll(Duration.ofSeconds(30))) {
                System.out.println("read " + record.key() + ": " + record.value());
            }
            consumer.commitSync();
        }
    }
}
