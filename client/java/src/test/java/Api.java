import java.io.IOException;
import java.lang.reflect.Field;
import java.lang.reflect.Method;
import java.lang.reflect.Modifier;
import java.net.URISyntaxException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Arrays;
import java.util.List;
import java.util.Set;
import java.util.TreeSet;
import java.util.function.Function;
import java.util.jar.JarFile;
import java.util.stream.Stream;

import io.github.steladb.client.StelaClient;

/** api.txt lists the names and signatures. Changing a released one needs an upgrade step. */
final class Api {
    private Api() {}

    static void check(Path released) throws IOException, URISyntaxException, ClassNotFoundException {
        Set<String> surface = new TreeSet<>();
        try (var jar = new JarFile(Path.of(StelaClient.class.getProtectionDomain().getCodeSource().getLocation().toURI()).toFile())) {
            for (String file : jar.stream().map(Object::toString).filter(name -> name.endsWith(".class")).toList()) {
                Class<?> kind = Class.forName(file.replace(".class", "").replace('/', '.'));
                if (Modifier.isPublic(kind.getModifiers())) {
                    describe(kind).map(line -> line.replaceAll("public |\\b[a-z][a-z.]*\\.(?=[A-Z])", "")).forEach(surface::add);
                }
            }
        }
        List<String> lines = Files.readAllLines(released);
        List<String> differences = Stream.concat(
            lines.stream().filter(line -> !surface.contains(line)).map(line -> "gone: " + line),
            surface.stream().filter(line -> !lines.contains(line)).map(line -> "new: " + line)).toList();
        Checks.expect("", String.join("\n", differences));
    }

    private static Stream<String> describe(Class<?> kind) {
        return Stream.of(
            Stream.of(kind.toGenericString() + (kind.isInterface() ? "" : " extends " + kind.getSuperclass().getName())),
            Arrays.stream(kind.getGenericInterfaces()).map(face -> kind.getName() + " implements " + face.getTypeName()),
            Arrays.stream(kind.getFields()).map(Field::toGenericString),
            Arrays.stream(kind.getConstructors()).map(constructor -> constructor.toGenericString()),
            Arrays.stream(kind.getDeclaredMethods())
                .filter(method -> Modifier.isPublic(method.getModifiers()) && !Set.of("equals", "hashCode", "toString").contains(method.getName()))
                .map(Method::toGenericString)).flatMap(Function.identity());
    }
}
