import org.junit.jupiter.api.AutoClose;
import org.junit.jupiter.api.Nested;
import org.junit.jupiter.api.Test;

class AppTest {
  // Nothing closes this node, as in a base class for Spring's tests. It must stop with the JVM.
  static final Stela shared = new Stela();

  @AutoClose Stela stela = new Stela();

  @Test
  void roundTrip() throws Exception {
    RoundTrip.check(stela.kafka, stela.http);
  }

  @Nested
  class Inner {
    @Test
    void roundTrip() throws Exception {
      RoundTrip.check(shared.kafka, shared.http);
    }
  }
}
