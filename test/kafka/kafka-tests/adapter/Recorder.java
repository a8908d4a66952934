package adapter;

import java.io.IOException;
import java.lang.reflect.Method;
import java.nio.file.Files;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import org.junit.platform.engine.TestExecutionResult;
import org.junit.platform.engine.support.descriptor.MethodSource;
import org.junit.platform.launcher.TestExecutionListener;
import org.junit.platform.launcher.TestIdentifier;

/**
 * Records the results of one job in a file for each method, results/CLASS.METHOD.tsv. A method has a run for each of
 * its parameters or cluster configurations. Each run has a line with its status, its seconds, the adapter's notes and
 * its exception. The evidence for a run that has not passed goes to failures/CLASS.METHOD.RUN.txt.
 */
final class Recorder implements TestExecutionListener {
    private static final int MAX_MESSAGE_CHARS = 600;

    private final Job job;
    private final TestContext context;
    private final Map<String, List<String>> runsByMethod = new HashMap<>();
    private long beganNanos;

    Recorder(Job job, TestContext context) {
        this.job = job;
        this.context = context;
    }

    @Override
    public void executionStarted(TestIdentifier id) {
        beganNanos = System.nanoTime();
        context.beginTest();
    }

    @Override
    public void executionSkipped(TestIdentifier id, String reason) {
        executionStarted(id);
        executionFinished(id, TestExecutionResult.aborted(context.skip("a condition of JUnit: " + reason)));
    }

    @Override
    public void executionFinished(TestIdentifier id, TestExecutionResult result) {
        context.restartTimeLimit();
        if (!id.isTest() && result.getStatus() == TestExecutionResult.Status.SUCCESSFUL) {
            return;
        }

        // JUnit would only log an exception of a listener.
        try {
            for (String method : methodsOf(id)) {
                record(method, id, result);
            }
        } catch (IOException | RuntimeException e) {
            Output.error("recording " + id.getUniqueId(), e);
        }
        if (!Discovery.sharesSetup(job.type())) {
            context.removeClusters();
        }
    }

    /** Writes the results, once the job has ended. */
    void save() throws IOException {
        for (Map.Entry<String, List<String>> method : runsByMethod.entrySet()) {
            String name = job.type().getName() + "." + method.getKey();
            Output.replace("results/" + name + ".tsv", String.join("", method.getValue()));
        }
    }

    /** Returns the methods that a result is about. If the setup or teardown of a class fails, all of them do. */
    private List<String> methodsOf(TestIdentifier id) {
        if (id.getSource().orElse(null) instanceof MethodSource source) {
            return List.of(source.getMethodName());
        }
        return job.methods().stream().map(Method::getName).distinct().toList();
    }

    private void record(String method, TestIdentifier id, TestExecutionResult result) throws IOException {
        List<String> runs = runsByMethod.computeIfAbsent(method, name -> new ArrayList<>());
        long seconds = (System.nanoTime() - beganNanos) / 1_000_000_000;
        String notes = oneLine(String.join("; ", context.notes));
        String message = result.getThrowable().map(thrown -> oneLine(thrown.toString())).orElse("");
        runs.add(String.join("\t", status(result), Long.toString(seconds), notes, message) + "\n");

        if (result.getThrowable().isPresent()) {
            String name = job.type().getName() + "." + method + "." + runs.size();
            Output.replace("failures/" + name + ".txt", evidence(id, result.getThrowable().get()));
        }
    }

    private String status(TestExecutionResult result) {
        return switch (result.getStatus()) {
            case SUCCESSFUL -> context.failedSoftly ? "failed" : "passed";
            case FAILED -> context.unsupported ? "skipped" : "failed";
            case ABORTED -> "skipped";
        };
    }

    private String evidence(TestIdentifier id, Throwable thrown) throws IOException {
        StringBuilder text = new StringBuilder();
        text.append(id.getDisplayName()).append("\n");
        text.append(Output.stackTrace(thrown));
        text.append("--- printed\n").append(context.printed).append("\n");

        for (Cluster cluster : context.clusters) {
            for (Node node : cluster.nodes.values()) {
                if (Files.exists(node.log)) {
                    text.append("--- node ").append(node.id).append("\n");
                    text.append(new String(Files.readAllBytes(node.log)));
                }
            }
        }
        return text.toString();
    }

    private static String oneLine(String text) {
        String line = text.replaceAll("\\s+", " ");
        return line.substring(0, Math.min(line.length(), MAX_MESSAGE_CHARS));
    }
}
