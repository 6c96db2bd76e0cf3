import java.time.Duration;
import org.apache.kafka.streams.tests.SmokeTestDriver;

/** Lets Kafka's smoke test driver write its input and judge the results. Arguments: BOOTSTRAP SECONDS */
public class Smoke {
    static final int KEYS = 10;
    static final int RECORDS_PER_KEY = 1_000;

    public static void main(String[] words) throws java.io.IOException {
        var input = SmokeTestDriver.generate(words[0], KEYS, RECORDS_PER_KEY, Duration.ofSeconds(Long.parseLong(words[1])));
        System.out.println("the input is complete");
        // The driver's check of the transactions fails while the topics grow, so the caller ends the input when they rest.
        System.in.read();
        var verdict = SmokeTestDriver.verify(words[0], input, RECORDS_PER_KEY, true);
        System.out.println(verdict.result());
        System.exit(verdict.passed() ? 0 : 1);
    }
}
