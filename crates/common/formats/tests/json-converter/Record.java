// Records the output of Kafka's JsonConverter in cases.tsv. Each line has decimal.format,
// replace.null.with.default, a record, and that record after the converter read and wrote it.
// To add a case, append its first three columns and run this in this folder:
//
//   java -cp "$(../../../../../xtask/tools/apache-kafka home)/libs/*" Record.java
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.ArrayList;
import java.util.Map;
import org.apache.kafka.connect.json.JsonConverter;

public class Record {
    public static void main(String[] arguments) throws Exception {
        var file = Path.of("cases.tsv");
        var lines = new ArrayList<String>();
        for (var line : Files.readAllLines(file)) {
            var columns = line.split("\t");
            var converter = new JsonConverter();
            converter.configure(Map.of("decimal.format", columns[0], "replace.null.with.default", columns[1]), false);
            String output;
            try {
                var read = converter.toConnectData("topic", columns[2].getBytes(StandardCharsets.UTF_8));
                output = new String(converter.fromConnectData("topic", read.schema(), read.value()), StandardCharsets.UTF_8);
            } catch (org.apache.kafka.connect.errors.ConnectException refusal) {
                output = "refused";
            }
            lines.add(String.join("\t", columns[0], columns[1], columns[2], output));
        }
        Files.write(file, lines);
    }
}
