package io.github.steladb.client;

import com.fasterxml.jackson.core.JsonFactory;
import com.fasterxml.jackson.core.JsonProcessingException;
import com.fasterxml.jackson.core.StreamReadConstraints;
import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.json.JsonMapper;

/** Reads and writes the documents of the HTTP API. The program's settings for its data do not apply to them. */
final class Json {
    /** The cluster bounds its responses. A lower limit here would let one event make its whole page unreadable. */
    static final ObjectMapper PROTOCOL = new JsonMapper(JsonFactory.builder()
        .disable(JsonFactory.Feature.CANONICALIZE_FIELD_NAMES)
        .streamReadConstraints(StreamReadConstraints.builder()
            .maxNestingDepth(Integer.MAX_VALUE)
            .maxNumberLength(Integer.MAX_VALUE)
            .maxStringLength(Integer.MAX_VALUE)
            .maxNameLength(Integer.MAX_VALUE)
            .build())
        .build());

    private Json() {}

    static String write(Object document) {
        try {
            return escapeLoneSurrogates(PROTOCOL.writeValueAsString(document));
        } catch (JsonProcessingException e) {
            throw new IllegalStateException(e);
        }
    }

    /** JSON can hold a lone surrogate, but UTF-8 cannot. One can occur only inside a string. */
    static String escapeLoneSurrogates(String json) {
        if (json.codePoints().noneMatch(Arguments::isSurrogate)) {
            return json;
        }
        StringBuilder escaped = new StringBuilder();
        json.codePoints().forEach(c -> escaped.append(Arguments.isSurrogate(c) ? "\\u" + Integer.toHexString(c) : Character.toString(c)));
        return escaped.toString();
    }

    static JsonNode treeOrMissing(String text) {
        try {
            return PROTOCOL.readTree(text);
        } catch (JsonProcessingException e) {
            return PROTOCOL.missingNode();
        }
    }

    static StelaException unexpected(Exception cause) {
        return new StelaException("the response is not that of a Stela node: check the HTTP address", cause);
    }
}
