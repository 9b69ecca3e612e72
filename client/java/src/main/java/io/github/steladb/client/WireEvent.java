package io.github.steladb.client;

import java.io.IOException;
import java.util.ArrayList;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

import com.fasterxml.jackson.core.JsonParser;
import com.fasterxml.jackson.core.JsonToken;

/**
 * An event in the JSON format of CloudEvents.
 *
 * @param members all members but the data
 * @param json the data as it was written, or null; a tree would round numbers before their class is known
 */
record WireEvent(Map<String, Object> members, String json) {
    /** Matches each escape, so that it keeps in step with escaped backslashes. The group has the digits of a lone surrogate. */
    private static final Pattern ESCAPE = Pattern.compile("(?i)\\\\(?:ud[89ab]..\\\\ud[c-f]..|u(d[89a-f]..)|.)");

    /** Parses one event, or an array of them. */
    static List<WireEvent> parse(String text) {
        List<WireEvent> events = new ArrayList<>();
        try (JsonParser parser = Json.PROTOCOL.createParser(withoutLoneSurrogates(text))) {
            for (JsonToken token = parser.nextToken(); token != null; token = parser.nextToken()) {
                if (token == JsonToken.START_OBJECT) {
                    events.add(parseObject(parser, text));
                }
            }
        } catch (IOException e) {
            throw Json.unexpected(e);
        }
        return events;
    }

    /** Jackson rejects a lone surrogate in a name, so one event could make its page unreadable. The data is cut from the original text. */
    private static char[] withoutLoneSurrogates(String text) {
        char[] chars = text.toCharArray();
        for (Matcher escape = ESCAPE.matcher(text); escape.find();) {
            if (escape.start(1) >= 0) {
                "fffd".getChars(0, 4, chars, escape.start(1));
            }
        }
        return chars;
    }

    private static WireEvent parseObject(JsonParser parser, String text) throws IOException {
        Map<String, Object> members = new LinkedHashMap<>();
        String json = null;
        for (String name = parser.nextFieldName(); name != null; name = parser.nextFieldName()) {
            JsonToken token = parser.nextToken();
            if (name.equals("data")) {
                int start = (int) parser.currentTokenLocation().getCharOffset();
                parser.skipChildren().finishToken();
                json = text.substring(start, (int) parser.currentLocation().getCharOffset());
            } else {
                members.put(name, token == JsonToken.VALUE_STRING ? parser.getText() : parser.readValueAs(Object.class));
            }
        }
        return new WireEvent(members, json);
    }

    /** Returns a member, or "" if it is missing. */
    String text(String name) {
        return Objects.toString(members.get(name), "");
    }

    long version() {
        return Long.parseLong(text("sequence"));
    }
}
