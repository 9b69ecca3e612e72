import org.junit.jupiter.api.Test;
import org.junit.jupiter.api.extension.RegisterExtension;

class AppTest {
  @RegisterExtension static Stela stela = new Stela();

  @Test
  void roundTrip() throws Exception {
    RoundTrip.check(stela.kafka, stela.http);
  }
}
