import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.ExecutionException;
import java.util.concurrent.Future;
import java.util.concurrent.TimeUnit;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.producer.RecordMetadata;
import org.apache.kafka.common.TopicPartition;

/** Clients that log in over TLS: the wrong ones, and the right ones for longer than a session lasts. */
final class Logins {
    private static final int AT_ONCE = 30; // seconds that a client may take to tell that it is not let in, on a busy machine
    private static final int BATCH = 10; // records

    private Logins() {
    }

    /** Connects with a wrong setting: the client must tell at once that it is not let in, and why. */
    static String refused(String password, String authorities, String why) throws Exception {
        Properties p = new Properties();
        p.put("bootstrap.servers", Program.variable("BOOTSTRAP"));
        Program.logIn(p, password, authorities);
        try (Admin admin = Admin.create(p)) {
            admin.describeCluster().nodes().get(AT_ONCE, TimeUnit.SECONDS);
        } catch (ExecutionException e) {
            StringBuilder told = new StringBuilder();
            for (Throwable t = e; t != null; t = t.getCause()) {
                told.append(t).append("; ");
            }
            Matrix.check(told.indexOf(why) >= 0, "the client does not tell why it is not let in, but %s", told);
            return "";
        }
        throw new IllegalStateException("the client is let in");
    }

    /**
     * Sends records and reads them, a few at a time, while the runner replaces all nodes' certificates, kills every node once, and lets the time pass after
     * which the client must log in again.
     */
    static String session(Matrix m) throws Exception {
        TopicPartition tp = new TopicPartition(m.topic("session"), 0);
        m.create(tp.topic(), 1);
        long base = Data.base();
        CompletableFuture<String> over = new CompletableFuture<>();
        Thread trial = new Thread(() -> {
            try {
                over.complete(m.ask("/session"));
            } catch (Exception e) {
                over.completeExceptionally(e);
            }
        });
        trial.setDaemon(true);
        try (var p = Data.producer(m, "none", 1 << 20); var c = Data.consumer(m, Map.of())) {
            c.assign(List.of(tp));
            c.seekToBeginning(List.of(tp));
            trial.start();
            for (int next = 0; !over.isDone();) {
                List<Future<RecordMetadata>> acks = new ArrayList<>();
                for (int i = next; i < next + BATCH; i++) {
                    acks.add(p.send(Data.record(tp.topic(), 0, "session", i, base)));
                }
                for (var a : acks) {
                    a.get();
                }
                for (int end = next + BATCH; next < end;) {
                    Matrix.check(m.inTime(), "record %d was not read in time", next);
                    for (var got : Data.poll(c, 500)) {
                        Matrix.check(got.offset() == next, "offset %d instead of %d", got.offset(), next);
                        Data.same(got, Data.record(tp.topic(), 0, "session", next++, base));
                    }
                }
                Thread.sleep(20); // many clients share the machine
            }
        }
        over.get();
        return "";
    }
}
