import java.io.BufferedReader;
import java.io.IOException;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.nio.charset.StandardCharsets;
import org.apache.avro.Schema;

/**
 * Reads lines with a schema after those that it refers to, separated by tabs. For each, it prints the schema with all
 * of its types, as a generated class has it, or "invalid" and the reason.
 */
public class AvroPrints {
    public static void main(String[] arguments) throws IOException {
        var lines = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
        var out = new PrintStream(System.out, false, StandardCharsets.UTF_8);
        for (String line = lines.readLine(); line != null; line = lines.readLine()) {
            try {
                var parser = new Schema.Parser();
                Schema last = null;
                for (String text : line.split("\t")) {
                    last = parser.parse(text);
                }
                out.println(last);
            } catch (RuntimeException e) {
                out.println("invalid " + String.valueOf(e.getMessage()).replace('\n', ' '));
            }
        }
        out.flush();
    }
}
