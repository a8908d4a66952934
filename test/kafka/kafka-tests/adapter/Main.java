package adapter;

import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;

/**
 * Lists or runs Apache Kafka's tests. The Go program in the parent directory starts it, and evaluates the results.
 *
 * <p>{@code list CLASSES} reads the name of a class from each line, and writes the class and the method of each test
 * to tests.tsv. {@code run PLAN} runs the tests of a plan, which {@link Job#read} describes.
 */
public final class Main {
    private Main() {
    }

    public static void main(String[] args) {
        try {
            List<String> lines = Files.readAllLines(Path.of(args[1]));
            if (args[0].equals("list")) {
                Files.write(Options.OUTPUT.resolve("tests.tsv"), Discovery.list(lines));
            } else {
                run(lines);
            }
        } catch (Throwable e) {
            Output.error("the adapter has stopped", e);
        }

        // Some tests leave threads behind, which would keep the JVM alive.
        Runtime.getRuntime().halt(0);
    }

    private static void run(List<String> plan) throws Exception {
        IsolationHooks.register();
        if (!Options.AGAINST_KAFKA) {
            BrokerHooks.register();
        }
        Interceptor.install();
        Console.install();

        new Scheduler(Job.read(plan)).run(Options.LANES);
    }
}
