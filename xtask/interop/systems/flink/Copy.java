import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import java.util.concurrent.CountDownLatch;
import org.apache.flink.api.common.eventtime.WatermarkStrategy;
import org.apache.flink.api.common.serialization.SimpleStringSchema;
import org.apache.flink.api.common.typeinfo.Types;
import org.apache.flink.configuration.Configuration;
import org.apache.flink.connector.base.DeliveryGuarantee;
import org.apache.flink.connector.kafka.sink.KafkaRecordSerializationSchema;
import org.apache.flink.connector.kafka.sink.KafkaSink;
import org.apache.flink.connector.kafka.source.KafkaSource;
import org.apache.flink.runtime.state.StateSnapshotContext;
import org.apache.flink.streaming.api.environment.StreamExecutionEnvironment;
import org.apache.flink.streaming.api.operators.AbstractStreamOperator;
import org.apache.flink.streaming.api.operators.OneInputStreamOperator;
import org.apache.flink.streaming.runtime.streamrecord.StreamRecord;

/**
 * Copies a topic exactly once. A byte on the standard input cancels the job.
 *
 * <p>Arguments: BOOTSTRAP SOURCE TARGET [CHECKPOINT]
 */
public class Copy {
    /**
     * If the file `hold` exists, this stops its task between the two phases of a commit.
     *
     * <p>The sink runs in the same task. So the checkpoint completes, but the sink never learns of that.
     */
    static class Hold extends AbstractStreamOperator<String> implements OneInputStreamOperator<String, String> {
        private boolean hasWritten;

        @Override
        public void processElement(StreamRecord<String> record) {
            hasWritten = true;
            output.collect(record);
        }

        @Override
        public void snapshotState(StateSnapshotContext context) {
            if (hasWritten && Files.exists(Path.of("hold"))) {
                System.out.println("holding at checkpoint " + context.getCheckpointId());
                // The task takes this mail before the notice that the checkpoint is complete.
                getContainingTask().getMailboxExecutorFactory().createExecutor(0)
                        .execute(() -> new CountDownLatch(1).await(), "hold");
            }
            hasWritten = false;
        }
    }

    public static void main(String[] words) throws Exception {
        var settings = new Configuration();
        settings.setString("execution.checkpointing.interval", "1s");
        settings.setString("execution.checkpointing.dir", Path.of("checkpoints").toUri().toString());
        settings.setString("execution.checkpointing.externalized-checkpoint-retention", "RETAIN_ON_CANCELLATION");
        for (var key : List.of("rest.address", "rest.bind-address", "jobmanager.bind-host", "taskmanager.host",
                "taskmanager.bind-host")) {
            settings.setString(key, "127.0.0.1");
        }
        if (words.length > 3) {
            settings.setString("execution.state-recovery.path", words[3]);
        }
        var source = KafkaSource.<String>builder()
                .setBootstrapServers(words[0])
                .setTopics(words[1])
                .setGroupId("copy")
                .setValueOnlyDeserializer(new SimpleStringSchema())
                .build();
        var sink = KafkaSink.<String>builder()
                .setBootstrapServers(words[0])
                .setDeliveryGuarantee(DeliveryGuarantee.EXACTLY_ONCE)
                .setTransactionalIdPrefix("copy")
                // Flink's default is an hour, and a broker allows 15 minutes.
                .setProperty("transaction.timeout.ms", "600000")
                .setRecordSerializer(KafkaRecordSerializationSchema.builder()
                        .setTopic(words[2])
                        .setKeySerializationSchema(new SimpleStringSchema())
                        .setValueSerializationSchema(new SimpleStringSchema())
                        .build())
                .build();
        var flink = StreamExecutionEnvironment.createLocalEnvironment(2, settings);
        flink.fromSource(source, WatermarkStrategy.noWatermarks(), "source").uid("source")
                .transform("hold", Types.STRING, new Hold()).uid("hold")
                .sinkTo(sink).uid("sink");
        var job = flink.executeAsync();
        System.in.read();
        job.cancel().get();
    }
}
