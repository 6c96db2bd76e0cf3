import org.apache.spark.sql.SparkSession;

/**
 * Copies the committed values of a topic into text files in the folder `output`.
 *
 * <p>Arguments: BOOTSTRAP TOPIC
 */
public class ToFiles {
    public static void main(String[] words) throws Exception {
        var spark = SparkSession.builder()
                .master("local[1]")
                .config("spark.ui.enabled", false)
                .getOrCreate();
        spark.readStream()
                .format("kafka")
                .option("kafka.bootstrap.servers", words[0])
                .option("kafka.isolation.level", "read_committed")
                .option("subscribe", words[1])
                .option("startingOffsets", "earliest")
                // Small batches end at markers and within aborted transactions.
                .option("maxOffsetsPerTrigger", 500)
                .load()
                .selectExpr("cast(value as string)")
                .writeStream()
                .format("text")
                .option("checkpointLocation", "checkpoint")
                .start("output")
                .awaitTermination();
    }
}
