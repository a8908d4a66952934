package adapter;

import java.io.IOException;
import java.io.OutputStream;
import java.io.PrintStream;
import java.util.function.Function;

/** Gives each test its own standard output and error, because the tests of Kafka's tools capture them. */
public final class Console {
    /** How much of a test's output is kept for the report of its failure. */
    private static final int MAX_KEPT_BYTES = 200_000;

    private static final PrintStream OUT = dispatching(context -> context.out);
    private static final PrintStream ERR = dispatching(context -> context.err);

    private Console() {
    }

    static void install() {
        System.setOut(OUT);
        System.setErr(ERR);
    }

    /** Takes the place of {@link System#setOut} in the tests. */
    public static void setOut(PrintStream stream) {
        TestContext.current().out = stream == OUT ? null : stream;
    }

    /** Takes the place of {@link System#setErr} in the tests. */
    public static void setErr(PrintStream stream) {
        TestContext.current().err = stream == ERR ? null : stream;
    }

    private static PrintStream dispatching(Function<TestContext, PrintStream> streamOf) {
        OutputStream dispatcher = new OutputStream() {
            @Override
            public void write(int b) throws IOException {
                write(new byte[] {(byte) b}, 0, 1);
            }

            @Override
            public void write(byte[] bytes, int offset, int length) {
                TestContext context = TestContext.current();
                PrintStream stream = streamOf.apply(context);
                if (stream != null) {
                    stream.write(bytes, offset, length);
                    stream.flush();
                }
                if (context.printed.size() < MAX_KEPT_BYTES) {
                    context.printed.write(bytes, offset, length);
                }
            }
        };
        return new PrintStream(dispatcher, true);
    }
}
