package io.github.steladb.client;

import java.io.ByteArrayOutputStream;
import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.util.ArrayList;
import java.util.List;
import java.util.StringJoiner;
import java.util.concurrent.TimeUnit;

/** Parses one connection of a subscription. */
final class ServerSentEvents {
    /** A node sends a heartbeat every three seconds. */
    private static final long MAX_SILENCE = TimeUnit.SECONDS.toNanos(15);

    /** Events whose id has arrived. Those after the last id come again on the next connection. */
    record Flush(String id, List<WireEvent> events) {}

    private final ResponseBody body;
    /** The bytes from position on have not been parsed yet. */
    private byte[] piece = new byte[0];
    private int position;

    ServerSentEvents(ResponseBody body) {
        this.body = body;
    }

    /** Returns the next flush. It throws once the connection ends, falls silent or reports a problem. */
    Flush next() throws IOException, InterruptedException {
        List<WireEvent> events = new ArrayList<>();
        while (true) {
            String id = null;
            boolean isProblem = false;
            StringJoiner data = new StringJoiner("\n");
            for (String line = line(); !line.isEmpty(); line = line()) {
                isProblem |= line.equals("event: problem");
                if (line.startsWith("id: ")) {
                    id = line.substring("id: ".length());
                } else if (line.startsWith("data: ")) {
                    data.add(line.substring("data: ".length()));
                }
            }
            if (isProblem) { // If it is final, the next request gets it too.
                throw new IOException(Json.treeOrMissing(data.toString()).path("title").asText());
            }
            events.addAll(WireEvent.parse(data.toString()));
            if (id != null) {
                return new Flush(id, events);
            }
        }
    }

    private String line() throws IOException, InterruptedException {
        ByteArrayOutputStream line = new ByteArrayOutputStream();
        while (true) {
            int start = position;
            while (position < piece.length && piece[position] != '\n') {
                position++;
            }
            line.write(piece, start, position - start);
            if (position < piece.length) {
                position++;
                return line.toString(StandardCharsets.UTF_8);
            }
            piece = body.next(System.nanoTime() + MAX_SILENCE);
            position = 0;
            if (piece == null) {
                throw new IOException("the node has ended the response");
            }
        }
    }
}
