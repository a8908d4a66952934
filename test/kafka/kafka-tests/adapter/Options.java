package adapter;

import java.nio.file.Path;

/** The options of a run, which the Go program passes as system properties. */
final class Options {
    /** The path of chronik-server. */
    static final String SERVER = System.getProperty("adapter.server");

    /** The directory for results and logs. */
    static final Path OUTPUT = Path.of(System.getProperty("adapter.output"));

    /** How many tests run at the same time. */
    static final int LANES = Integer.getInteger("adapter.lanes", 1);

    /** Whether the tests start Kafka's brokers, as they were written to. */
    static final boolean AGAINST_KAFKA = Boolean.getBoolean("adapter.kafka");

    /** Whether a test continues after a failed assertEquals. */
    static final boolean SOFT_ASSERTIONS = Boolean.getBoolean("adapter.soft");

    private Options() {
    }
}
