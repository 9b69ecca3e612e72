package io.github.steladb.client;

import java.lang.reflect.Field;
import java.lang.reflect.Modifier;
import java.math.BigInteger;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.Optional;
import java.util.Set;

import com.fasterxml.jackson.databind.JsonNode;

/** Compares a value with the one that was read back. Unlike equals, it looks into arrays, and into classes that do not define equals. */
final class Difference {
    private Difference() {}

    /** Describes the first difference, or returns null. It names places and classes but no values, which may be personal. */
    static String between(String path, Object written, Object read) {
        // Both directions count, because a Date equals a Timestamp that has more digits.
        if (Objects.deepEquals(written, read) && Objects.deepEquals(read, written) && (written == null || !isUnlikeArray(written, read))) {
            return null;
        }
        if (areEqualIntegers(written, read)) {
            return null;
        }
        if (written instanceof JsonNode tree && read instanceof JsonNode other && tree.equals(Difference::compareLeaves, other)) {
            return null;
        }
        if (written instanceof List<?> list && read instanceof List<?> other) {
            return betweenElements(path, list.toArray(), other.toArray());
        }
        if (written instanceof Map<?, ?> map && read instanceof Map<?, ?> other) {
            return betweenMaps(path, map, other);
        }
        if (written instanceof Set && read instanceof Set) {
            return path + " would have other elements; declare their class";
        }
        if (written == null || read == null || written.getClass() != read.getClass()) {
            return path + " is " + nameOf(written) + ", but would be " + nameOf(read) + "; declare it with its own class in a record";
        }
        if (written instanceof Optional<?> optional) {
            return between(path, optional.orElse(null), ((Optional<?>) read).orElse(null));
        }
        if (written instanceof Object[] array) {
            return betweenElements(path, array, (Object[]) read);
        }
        return written instanceof Record || !definesEquals(written.getClass()) ? betweenFields(path, written, read) : changed(path, written);
    }

    /** Where no class is declared, Jackson chooses one by the number's size. Whether an append throws must not depend on that size. */
    private static boolean areEqualIntegers(Object written, Object read) {
        return isInteger(written) && isInteger(read) && written.toString().equals(read.toString());
    }

    private static boolean isInteger(Object value) {
        return value instanceof Long || value instanceof Integer || value instanceof Short || value instanceof Byte || value instanceof BigInteger;
    }

    private static int compareLeaves(JsonNode written, JsonNode read) {
        return written.equals(read) || areEqualIntegers(written.numberValue(), read.numberValue()) ? 0 : 1;
    }

    /** Objects.deepEquals takes a String[] and an Object[] for equal. */
    private static boolean isUnlikeArray(Object written, Object read) {
        return written.getClass().isArray() && written.getClass() != read.getClass();
    }

    private static String betweenElements(String path, Object[] written, Object[] read) {
        String difference = written.length == read.length ? null : path + " would have another length";
        for (int i = 0; difference == null && i < written.length; i++) {
            difference = between(path + "[" + i + "]", written[i], read[i]);
        }
        return difference;
    }

    private static String betweenMaps(String path, Map<?, ?> written, Map<?, ?> read) {
        Map<?, ?> lookup = new HashMap<>(read); // A sorted map throws for a key of another class.
        if (written.size() != read.size() || !lookup.keySet().containsAll(written.keySet())) {
            return path + " would have other keys; declare their class, or use strings";
        }
        return written.entrySet().stream().map(entry -> between(path + "[...]", entry.getValue(), lookup.get(entry.getKey())))
            .filter(Objects::nonNull).findFirst().orElse(null);
    }

    private static String betweenFields(String path, Object written, Object read) {
        if (written.getClass().isArray() || written instanceof Enum) {
            return changed(path, written);
        }
        for (Class<?> kind = written.getClass(); kind != null; kind = kind.getSuperclass()) {
            for (Field field : kind.getDeclaredFields()) {
                if (Modifier.isStatic(field.getModifiers()) || Modifier.isTransient(field.getModifiers()) && field.trySetAccessible()) {
                    continue;
                }
                try {
                    field.trySetAccessible();
                    String difference = between(path + "." + field.getName(), field.get(written), field.get(read));
                    if (difference != null) {
                        return difference;
                    }
                } catch (IllegalAccessException e) {
                    return path + " is " + nameOf(written) + ", which the client cannot compare; use a record, or a class that defines equals";
                }
            }
        }
        return null;
    }

    private static boolean definesEquals(Class<?> kind) {
        try {
            return kind.getMethod("equals", Object.class).getDeclaringClass() != Object.class;
        } catch (NoSuchMethodException e) {
            throw new AssertionError(e);
        }
    }

    private static String changed(String path, Object written) {
        return path + " would be another " + written.getClass().getTypeName() + "; convert it, or use a class that JSON can hold";
    }

    private static String nameOf(Object value) {
        return value == null ? "null" : "a " + value.getClass().getTypeName();
    }
}
