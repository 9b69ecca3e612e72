import java.util.List;
import java.util.Map;

import org.openapitools.client.ApiException;
import org.openapitools.client.api.StreamsApi;
import org.openapitools.client.model.CloudEvent;

/** Appends to the stream in the argument and reads it, with the client that OpenAPI Generator generates. */
public final class Generated {
    private static final Map<String, String> DATA = Map.of("total", "129.00");

    private Generated() {}

    public static void main(String[] args) throws ApiException {
        String stream = args[0];
        StreamsApi api = new StreamsApi();
        expect(0, api.append("orders", stream, List.of(event("a1")), "none", null, null, null).getFirstVersion());
        expect(1, api.append("orders", stream, List.of(event("a2").tags("paid," + stream)), "0", null, null, null).getFirstVersion());
        try {
            api.append("orders", stream, List.of(event("a3")), "none", null, null, null);
            throw new AssertionError("a stale append was stored");
        } catch (ApiException conflict) {
            expect(409, conflict.getCode());
        }

        var events = api.readStream("orders", stream, null, null, null, null, null, null, null, null, null, null);
        expect(List.of("a1", "a2"), events.stream().map(e -> e.getId()).toList());
        expect(DATA, events.get(0).getData());
        // The client for TypeScript has written this event, with an extension attribute.
        expect("a1", api.readStream("orders", "typescript", null, null, null, null, null, null, null, null, null, null).get(0).getId());
        var tagged = api.readTopic("orders", null, List.of(stream), null, null, null, null, null, null);
        expect(List.of("paid," + stream), tagged.stream().map(e -> e.getTags()).toList());
        System.exit(0); // The threads of an HTTP client would keep the program alive.
    }

    private static CloudEvent event(String id) {
        return new CloudEvent().specversion(CloudEvent.SpecversionEnum._1_0).id(id).type("order.placed").source("/me").data(DATA);
    }

    private static void expect(Object want, Object got) {
        if (!want.equals(got)) {
            throw new AssertionError("got " + got + ", want " + want);
        }
    }
}
