package adapter;

import java.io.IOException;
import java.io.PrintWriter;
import java.io.StringWriter;
import java.io.UncheckedIOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardCopyOption;
import java.nio.file.StandardOpenOption;

/** Writes the files in the output directory. */
final class Output {
    private Output() {
    }

    /** Reports a fault of the adapter itself, which fails the run. */
    static void error(String what, Throwable cause) {
        append("errors.txt", what + ": " + stackTrace(cause));
    }

    /** Adds a line to a file. */
    static synchronized void append(String name, String line) {
        try {
            Files.writeString(Options.OUTPUT.resolve(name), line + "\n", StandardOpenOption.CREATE,
                StandardOpenOption.APPEND);
        } catch (IOException e) {
            throw new UncheckedIOException(e);
        }
    }

    /** Replaces a file in one step, so that an interrupted run leaves no partial result. */
    static void replace(String name, String text) throws IOException {
        Path file = Options.OUTPUT.resolve(name);
        Path partial = Options.OUTPUT.resolve(name + ".part");
        Files.createDirectories(file.getParent());

        // Unlike writeString, getBytes accepts the broken characters that some tests print.
        Files.write(partial, text.getBytes());
        Files.move(partial, file, StandardCopyOption.ATOMIC_MOVE);
    }

    static String stackTrace(Throwable thrown) {
        StringWriter text = new StringWriter();
        thrown.printStackTrace(new PrintWriter(text));
        return text.toString();
    }
}
