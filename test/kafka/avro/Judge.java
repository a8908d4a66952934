import java.io.*;
import java.nio.charset.StandardCharsets;
import org.apache.avro.*;

/** Reads pairs of lines, a reader's schema and a writer's. Prints both anew, and whether the first reads the second. */
public class Judge {
  public static void main(String[] args) throws IOException {
    var in = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
    try (var out = new PrintWriter(System.out, false, StandardCharsets.UTF_8)) {
      for (String line; (line = in.readLine()) != null; ) {
        Schema reader = parse(line), writer = parse(in.readLine());
        var verdict = SchemaCompatibility.checkReaderWriterCompatibility(reader, writer).getType();
        out.print(reader + "\t" + writer + "\t" + (verdict == SchemaCompatibility.SchemaCompatibilityType.COMPATIBLE) + "\n");
      }
    }
  }

  static Schema parse(String text) {
    return new Schema.Parser().setValidateDefaults(false).parse(text);
  }
}
