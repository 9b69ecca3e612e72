import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import io.github.steladb.client.*;
import java.util.*;

/** Runs the benchmark's operations with the client for Java. See libraries.go. */
public class Driver {
    public static void main(String[] args) throws Exception {
        try (StelaClient client = StelaClient.builder().nodes(args[0]).source("/bench").build()) {
            Event event = Event.of("placed", new ObjectMapper().readTree(args[1]));
            System.out.println("ready");
            for (Scanner in = new Scanner(System.in); in.hasNext(); ) {
                System.out.println(operate(in.next(), client.topic(in.next(), JsonNode.class), in.next(), in.nextInt(), event));
            }
        }
    }

    static long operate(String operation, Topic<JsonNode> topic, String name, int count, Event event) {
        EventStream<JsonNode> stream = topic.stream(name);
        long done = 0;
        switch (operation) {
            case "append" -> { for (; done < count; done++) stream.append(done > 0 ? Expected.version(done - 1) : Expected.NONE, event); }
            case "fill" -> { for (; done < count; done += 100) stream.append(Expected.ANY, Collections.nCopies(100, event)); }
            case "handle" -> { for (; done < count; done++) stream.handle(UUID.randomUUID().toString(), history -> List.of(event)); }
            case "read" -> done = stream.read().mapToLong(stored -> 1).sum();
            case "query" -> done = topic.read(Filter.all().query(List.of(Match.ofTags(name)))).mapToLong(batch -> batch.events().size()).sum();
            case "subscribe" -> {
                try (var batches = topic.subscribe()) {
                    for (var next = batches.iterator(); done < count; ) done += next.next().events().size();
                }
            }
            default -> { }
        }
        return done;
    }
}
