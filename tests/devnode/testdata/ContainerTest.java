import org.junit.jupiter.api.Test;

class ContainerTest {
  @Test
  void twoContainersAtOnce() throws Exception {
    try (var first = new StelaContainer(); var second = new StelaContainer()) {
      first.start();
      second.start();
      RoundTrip.check(first.kafka(), first.http());
      RoundTrip.check(second.kafka(), second.http());
    }
  }
}
