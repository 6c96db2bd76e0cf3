// Answers questions about Avro schemas with Java's Avro, called as Confluent's registry calls it.
//
// A line of the input has words between unit separators.
// "text" is followed by imports and then a schema.
// "pair" is followed by a reader's and a writer's schema. Each line gets one line as its answer.

import java.io.PrintStream;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.*;
import org.apache.avro.*;

public class Judge {
  public static void main(String[] arguments) throws Exception {
    StringBuilder out = new StringBuilder();
    for (String line : Files.readAllLines(Path.of(arguments[0]))) {
      List<String> words = new ArrayList<>(List.of(line.split("\u001f", -1)));
      boolean isPair = words.remove(0).equals("pair");
      out.append(isPair ? pair(words.get(0), words.get(1)) : text(words)).append('\n');
    }
    new PrintStream(System.out, true, StandardCharsets.UTF_8).print(out);
  }

  static Schema.Parser parser(boolean isNew) {
    NameValidator names = isNew ? NameValidator.UTF_VALIDATOR : NameValidator.NO_VALIDATION;
    return new Schema.Parser(names).setValidateDefaults(isNew);
  }

  @SuppressWarnings("deprecation")
  static String text(List<String> texts) {
    for (boolean isNew : new boolean[] {true, false}) {
      try {
        Schema.Parser parser = parser(isNew);
        List<Schema> imports = new ArrayList<>();
        for (String text : texts) imports.add(parser.parse(text));
        Schema schema = imports.remove(imports.size() - 1);
        return (isNew ? "new " : "stored ") + schema.toString(imports, false) + " " + schema;
      } catch (RuntimeException refused) {
        // Java crashes if it checks an object as the default of a record that it is still inside.
        if ("Schema fields not set yet".equals(refused.getMessage())) return "no verdict";
        // The second round has fewer checks.
      }
    }
    return "refused";
  }

  static String pair(String readerText, String writerText) {
    Schema reader = parser(false).parse(readerText), writer = parser(false).parse(writerText);
    Set<String> kinds = new TreeSet<>(), places = new TreeSet<>();
    var result = SchemaCompatibility.checkReaderWriterCompatibility(reader, writer).getResult();
    for (var found : result.getIncompatibilities()) {
      kinds.add(found.getType().name());
      places.add(found.getType() + found.getLocation());
    }
    return String.join(" ", kinds) + ";" + String.join(" ", places);
  }
}
