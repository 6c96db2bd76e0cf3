// Prints the processor time of Java's generic reader and writer for one record.
//
// The argument is the file that the example avro_costs of headwater-formats writes. The reader and
// the writer are warm, and they reuse the decoder and the encoder. They convert no logical types,
// and strings stay UTF-8.

import com.sun.management.OperatingSystemMXBean;
import java.io.ByteArrayOutputStream;
import java.lang.management.ManagementFactory;
import java.nio.file.*;
import java.util.*;
import org.apache.avro.Schema;
import org.apache.avro.generic.*;
import org.apache.avro.io.*;

public class Costs {
  static final int PASSES = 1_000, WARM_ROUNDS = 3, ROUNDS = 5;
  static BinaryDecoder decoder;
  static BinaryEncoder encoder;
  static Object last;

  interface Work {
    void run(int record) throws Exception;
  }

  public static void main(String[] arguments) throws Exception {
    List<String> lines = Files.readAllLines(Path.of(arguments[0]));
    Schema schema = new Schema.Parser().parse(lines.get(0));
    byte[][] bodies = lines.stream().skip(1).map(Base64.getDecoder()::decode).toArray(byte[][]::new);
    var reader = new GenericDatumReader<Object>(schema);
    var writer = new GenericDatumWriter<Object>(schema);
    var out = new ByteArrayOutputStream();
    Object[] values = new Object[bodies.length];
    Work decode = record -> {
      decoder = DecoderFactory.get().binaryDecoder(bodies[record], decoder);
      last = reader.read(null, decoder);
    };
    Work encode = record -> {
      out.reset();
      encoder = EncoderFactory.get().binaryEncoder(out, encoder);
      writer.write(values[record], encoder);
      encoder.flush();
    };
    for (int record = 0; record < bodies.length; record++) {
      decode.run(record);
      values[record] = last;
      encode.run(record);
      if (!Arrays.equals(out.toByteArray(), bodies[record])) throw new Error("the bytes differ");
    }
    System.out.println("fast reader: " + reader.getData().isFastReaderEnabled());
    measure("decode", bodies.length, decode);
    measure("encode", bodies.length, encode);
  }

  static void measure(String name, int records, Work work) throws Exception {
    var system = (OperatingSystemMXBean) ManagementFactory.getOperatingSystemMXBean();
    long[] rounds = new long[ROUNDS];
    for (int round = -WARM_ROUNDS; round < ROUNDS; round++) {
      long start = system.getProcessCpuTime();
      for (int pass = 0; pass < PASSES; pass++) {
        for (int record = 0; record < records; record++) work.run(record);
      }
      if (round >= 0) rounds[round] = (system.getProcessCpuTime() - start) / PASSES / records;
    }
    Arrays.sort(rounds);
    System.out.println(name + ": " + Arrays.toString(rounds) + " ns of processor time a record");
  }
}
