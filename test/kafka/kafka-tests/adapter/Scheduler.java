package adapter;

import java.util.ArrayList;
import java.util.HashSet;
import java.util.List;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import org.junit.platform.engine.discovery.DiscoverySelectors;
import org.junit.platform.launcher.Launcher;
import org.junit.platform.launcher.LauncherDiscoveryRequest;
import org.junit.platform.launcher.core.LauncherDiscoveryRequestBuilder;
import org.junit.platform.launcher.core.LauncherFactory;

/** Runs jobs in their order on several threads, called lanes. The tests wait far more than they compute. */
final class Scheduler {
    private final Set<TestContext> running = ConcurrentHashMap.newKeySet();

    // This object's monitor guards both.
    private final List<Job> waiting;
    private final Set<String> heldLocks = new HashSet<>();

    Scheduler(List<Job> jobs) {
        waiting = new ArrayList<>(jobs);
    }

    /** Returns when all jobs have ended, or when the remaining ones can't be interrupted. */
    void run(int count) throws InterruptedException {
        List<Thread> lanes = new ArrayList<>();
        for (int i = 1; i <= count; i++) {
            Thread lane = new Thread(this::work, "lane-" + i);
            lane.start();
            lanes.add(lane);
        }

        while (lanes.stream().anyMatch(Thread::isAlive)) {
            Thread.sleep(200);
            running.forEach(TestContext::enforceTimeLimit);

            // Such a test holds its lane and its lock for ever. It gets no result, which fails the run.
            if (!running.isEmpty() && running.stream().allMatch(TestContext::isStuck)) {
                return;
            }
        }
    }

    private void work() {
        try {
            Launcher launcher = LauncherFactory.create();
            for (Job job = take(); job != null; job = take()) {
                execute(launcher, job);
                release(job);
            }
        } catch (Throwable e) {
            Output.error("a lane has stopped", e);
        }
    }

    /** Returns the first job whose lock is free, or null if none is left. */
    private synchronized Job take() throws InterruptedException {
        while (!waiting.isEmpty()) {
            for (Job job : waiting) {
                if (job.lock().isEmpty() || heldLocks.add(job.lock())) {
                    waiting.remove(job);
                    return job;
                }
            }
            wait();
        }
        return null;
    }

    private synchronized void release(Job job) {
        heldLocks.remove(job.lock());
        notifyAll();
    }

    private void execute(Launcher launcher, Job job) {
        LauncherDiscoveryRequest request = LauncherDiscoveryRequestBuilder.request()
            .selectors(job.methods().stream().map(m -> DiscoverySelectors.selectMethod(job.type(), m)).toList())
            .configurationParameter("junit.jupiter.extensions.autodetection.enabled", "true")
            .build();
        TestContext context = TestContext.begin();
        Recorder recorder = new Recorder(job, context);

        running.add(context);
        try {
            launcher.execute(request, recorder);
            context.end();
            recorder.save();
        } catch (Throwable e) {
            Output.error(job.toString(), e);
        } finally {
            running.remove(context);
            context.end();
        }
    }
}
