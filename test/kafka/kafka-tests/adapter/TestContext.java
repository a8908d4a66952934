package adapter;

import java.io.ByteArrayOutputStream;
import java.io.File;
import java.io.PrintStream;
import java.time.Duration;
import java.util.List;
import java.util.Set;
import java.util.concurrent.ConcurrentSkipListSet;
import java.util.concurrent.CopyOnWriteArrayList;
import java.util.concurrent.atomic.AtomicInteger;
import org.opentest4j.TestAbortedException;

/** The state of one running job. The threads that its tests start inherit it. */
final class TestContext {
    /** How long a test may run before it is interrupted. */
    private static final Duration TIME_LIMIT = Duration.ofSeconds(150);
    private static final Duration BETWEEN_INTERRUPTS = Duration.ofSeconds(3);
    private static final int MAX_INTERRUPTS = 100;

    private static final InheritableThreadLocal<TestContext> CURRENT = new InheritableThreadLocal<>();
    private static final TestContext NONE = new TestContext();

    final List<Cluster> clusters = new CopyOnWriteArrayList<>();

    /** What the adapter has done to the running test. The notes are part of its result. */
    final Set<String> notes = new ConcurrentSkipListSet<>();

    /** What the running test has printed. */
    final ByteArrayOutputStream printed = new ByteArrayOutputStream();

    final AtomicInteger keyPairsTaken = new AtomicInteger();

    /** Whether the running test lacks something, so that a failure counts as a skip. */
    volatile boolean unsupported;

    /** Whether the running test has continued after a failed assertion. */
    volatile boolean failedSoftly;

    // The test has set these in place of the JVM's, or they are null.
    volatile PrintStream out;
    volatile PrintStream err;
    volatile Object exitProcedure;
    volatile Object haltProcedure;
    volatile File jaasFile;

    // This object's monitor guards these.
    private Thread thread;
    private long deadlineNanos;
    private int interrupts;

    static TestContext current() {
        TestContext context = CURRENT.get();
        return context == null ? NONE : context;
    }

    /** Gives the calling thread a new context, and starts its time limit. */
    static TestContext begin() {
        TestContext context = new TestContext();
        context.thread = Thread.currentThread();
        context.restartTimeLimit();
        CURRENT.set(context);
        return context;
    }

    /** Forgets the previous test of the job. */
    void beginTest() {
        restartTimeLimit();
        notes.clear();
        printed.reset();
        keyPairsTaken.set(0);
        unsupported = false;
        failedSoftly = false;
    }

    /** Ends the time limit, and removes all clusters. The job's thread calls it, once or more. */
    void end() {
        synchronized (this) {
            thread = null;
            Thread.interrupted();
        }
        removeClusters();
    }

    void removeClusters() {
        while (!clusters.isEmpty()) {
            try {
                clusters.remove(0).remove();
            } catch (Exception e) {
                Output.error("removing a cluster", e);
            }
        }
    }

    /** Notes that the test needs something that Chronik or the adapter lacks. It still counts if it passes. */
    void lacks(String what) {
        notes.add("needs " + what);
        unsupported = true;
    }

    /** Returns the exception that skips a test which can't continue. */
    RuntimeException skip(String what) {
        lacks(what);
        return new TestAbortedException("needs " + what);
    }

    /** Restarts the time limit, and clears a pending interrupt. The job's thread calls it. */
    synchronized void restartTimeLimit() {
        deadlineNanos = System.nanoTime() + TIME_LIMIT.toNanos();
        interrupts = 0;
        Thread.interrupted();
    }

    /** Interrupts a test that is over its time limit. This is repeated, because its teardown may wait too. */
    synchronized void enforceTimeLimit() {
        if (thread == null || System.nanoTime() - deadlineNanos < 0) {
            return;
        }

        notes.add("over the time limit");
        deadlineNanos = System.nanoTime() + BETWEEN_INTERRUPTS.toNanos();
        interrupts++;
        thread.interrupt();
    }

    /** Reports whether the test has ignored interrupts for minutes. */
    synchronized boolean isStuck() {
        return interrupts > MAX_INTERRUPTS;
    }
}
