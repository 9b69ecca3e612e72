import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.nio.charset.StandardCharsets;
import org.apache.avro.Schema;
import org.apache.avro.SchemaCompatibility;

/** Reads pairs of lines, a reader's schema and a writer's, and prints Avro's verdict on each pair. */
public class AvroVerdicts {
    public static void main(String[] arguments) throws IOException {
        var lines = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        for (String line = lines.readLine(); line != null; line = lines.readLine()) {
            Schema reader = new Schema.Parser().parse(line);
            Schema writer = new Schema.Parser().parse(lines.readLine());
            System.out.println(verdict(reader, writer));
        }
    }

    private static String verdict(Schema reader, Schema writer) {
        try {
            return SchemaCompatibility.checkReaderWriterCompatibility(reader, writer).getType().name();
        } catch (RuntimeException e) {
            // Avro throws this if a field's name and aliases match several fields of the writer.
            if (String.valueOf(e.getMessage()).contains("matches multiple fields")) {
                return "AMBIGUOUS";
            }
            throw e;
        }
    }
}
