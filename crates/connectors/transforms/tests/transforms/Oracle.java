// Applies Java's transforms to the records of cases.txt, and writes each `<` line of that file anew.
// With the folders of Kafka 4.4's jars and of Debezium's plugins for PostgreSQL and MongoDB:
//   java -cp "$KAFKA/libs/*:$PLUGINS/postgres/*:$PLUGINS/mongodb/*" Oracle.java cases.txt

import com.fasterxml.jackson.databind.*;
import com.fasterxml.jackson.databind.node.*;
import java.nio.file.*;
import java.util.*;
import java.util.regex.*;
import org.apache.kafka.common.Configurable;
import org.apache.kafka.common.record.TimestampType;
import org.apache.kafka.connect.connector.ConnectRecord;
import org.apache.kafka.connect.data.*;
import org.apache.kafka.connect.json.JsonConverter;
import org.apache.kafka.connect.sink.SinkRecord;
import org.apache.kafka.connect.source.SourceRecord;
import org.apache.kafka.connect.transforms.Transformation;
import org.apache.kafka.connect.transforms.predicates.Predicate;

@SuppressWarnings("unchecked")
public class Oracle {
    static final ObjectMapper JSON = new ObjectMapper();
    static final JsonConverter CONVERTER = new JsonConverter();
    static final Map<String, String> NAMES = new HashMap<>();

    public static void main(String[] args) throws Exception {
        Locale.setDefault(Locale.US);
        CONVERTER.configure(Map.of("replace.null.with.default", "false"), false);
        List<String> out = new ArrayList<>();
        Object plugin = null;
        for (String line : Files.readAllLines(Path.of(args[0]))) {
            if (line.startsWith("<")) continue;
            out.add(line);
            String[] words = line.split(" ", 2);
            if (words[0].startsWith("@")) NAMES.put(words[0], expand(words[1]));
            else if (words[0].equals(">")) out.add("< " + apply(plugin, JSON.readTree(expand(words[1]))));
            else if (line.matches("[a-zA-Z].*")) plugin = create(words[0], words[1]);
        }
        Files.write(Path.of(args[0]), out);
    }

    static String expand(String text) {
        return Pattern.compile("@\\w+").matcher(text).replaceAll(it -> Matcher.quoteReplacement(NAMES.get(it.group())));
    }

    static Object create(String name, String settings) throws Exception {
        String prefix = name.startsWith("io.") ? "" : "org.apache.kafka.connect.transforms.";
        Object plugin = Class.forName(prefix + name).getConstructor().newInstance();
        Map<String, String> config = JSON.readValue(settings, Map.class);
        try {
            ((Configurable) plugin).configure(config);
            return plugin;
        } catch (RuntimeException e) {
            return null;
        }
    }

    static String apply(Object plugin, JsonNode given) throws Exception {
        if (plugin == null) return "\"refused\"";
        SchemaAndValue key = read(given.get("key")), value = read(given.get("value"));
        String topic = given.path("topic").asText("shop");
        Long time = given.has("time") ? given.get("time").asLong() : null;
        // Only a sink's record has an offset, and only a source's may lose its partition.
        ConnectRecord<?> record = plugin.getClass().getName().startsWith("io.")
            ? new SourceRecord(null, null, topic, 3, key.schema(), key.value(), value.schema(), value.value(), time)
            : new SinkRecord(topic, 3, key.schema(), key.value(), value.schema(), value.value(), 42, time, TimestampType.CREATE_TIME);
        for (JsonNode name : given.path("headers")) record.headers().add(name.asText(), "x", null);
        if (plugin instanceof Predicate predicate) return predicate.test(record) ? "\"dropped\"" : "{}";
        ObjectNode before = describe(record);
        try {
            record = ((Transformation) plugin).apply(record);
            if (record == null) return "\"dropped\"";
            ObjectNode after = describe(record);
            before.properties().forEach(it -> {
                if (it.getValue().equals(after.get(it.getKey()))) after.remove(it.getKey());
            });
            return after.toString();
        } catch (RuntimeException e) {
            return "\"error\"";
        }
    }

    static SchemaAndValue read(JsonNode pair) throws Exception {
        if (pair == null) return SchemaAndValue.NULL;
        ObjectNode envelope = JSON.createObjectNode().setAll(Map.of("schema", pair.get(0), "payload", pair.get(1)));
        return CONVERTER.toConnectData("", JSON.writeValueAsBytes(envelope));
    }

    static ObjectNode describe(ConnectRecord<?> record) throws Exception {
        ObjectNode all = JSON.createObjectNode().put("topic", record.topic())
            .put("partition", record.kafkaPartition()).put("time", record.timestamp());
        all.set("key", write(record.keySchema(), record.key()));
        all.set("value", write(record.valueSchema(), record.value()));
        ArrayNode headers = all.putArray("headers");
        for (var header : record.headers()) headers.add(write(header.schema(), header.value()).insert(0, header.key()));
        return all;
    }

    static ArrayNode write(Schema schema, Object value) throws Exception {
        if (schema == null && value == null) return JSON.createArrayNode().addNull().addNull();
        JsonNode envelope = JSON.readTree(CONVERTER.fromConnectData("", schema, value));
        return JSON.createArrayNode().add(schema == null ? null : brief(envelope.get("schema"))).add(envelope.get("payload"));
    }

    static String brief(JsonNode schema) {
        String text = schema.get("type").asText() + (schema.path("optional").asBoolean() ? "?" : "");
        if (schema.has("name")) text += " " + schema.get("name").asText().replace("org.apache.kafka.connect.data.", "");
        for (String part : List.of("version", "doc", "parameters", "default"))
            if (schema.has(part)) text += " " + part + "=" + schema.get(part).toString().replace("\"", "");
        for (String part : List.of("items", "keys", "values"))
            if (schema.has(part)) text += "<" + brief(schema.get(part)) + ">";
        for (JsonNode field : schema.path("fields")) text += "(" + field.get("field").asText() + " " + brief(field) + ")";
        return text;
    }
}
