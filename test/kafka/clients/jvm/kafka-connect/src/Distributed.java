import com.fasterxml.jackson.databind.JsonNode;
import java.net.URLEncoder;
import java.nio.charset.StandardCharsets;
import java.nio.file.Path;
import java.time.Duration;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;

/** Two workers or more in one group, connectors made through REST; workers die while lines flow. */
final class Distributed {
    final String group;
    final String topic;
    final String sinkName;
    Worker worker; // one that lives
    Lines lines;
    private final Connect c;
    private final String name;
    private final Map<String, String> more; // settings of the workers
    private int started;

    Distributed(Connect c, String name, Map<String, String> more) {
        this.c = c;
        this.name = name;
        this.more = more;
        this.group = c.topic(name + "-workers");
        this.topic = c.topic(name);
        this.sinkName = c.topic("file-sink");
    }

    String internal(String name) {
        return group + "-" + name;
    }

    private Worker start() throws Exception {
        Map<String, String> p = c.workerSettings("org.apache.kafka.connect.storage.StringConverter");
        p.put("group.id", group);
        for (String name : new String[] {"config", "offset", "status"}) {
            p.put(name + ".storage.topic", internal(name));
            // Settings that Connect hands on to the topic: old records are to be compacted soon. It adds the policy itself.
            Internal.SETTINGS.forEach((k, v) -> p.put(name + ".storage." + k, v));
        }
        p.put("scheduled.rebalance.max.delay.ms", "1000"); // how long a lost worker's tasks wait for it; five minutes by default
        p.putAll(more);
        return Worker.start(c, name + "-" + ++started, p, "org.apache.kafka.connect.cli.ConnectDistributed");
    }

    private void put(Worker w, Map<String, String> connector) throws Exception {
        c.await(connector.get("name"), () -> { // 409 while the workers rebalance
            w.request("PUT", "/connectors/" + connector.get("name") + "/config", connector);
            return null;
        });
    }

    String run() throws Exception {
        Worker a = start();
        Worker b = start();
        lines = new Lines(c.work.resolve("distributed.in"), c.lines);
        Path out = c.work.resolve("distributed.out");
        Lines.Sink sink = lines.new Sink(sinkName, out);
        put(a, c.source("source", lines.source, topic));
        put(b, c.sink(sinkName, out, topic));
        c.running(b, "source");
        c.running(a, sinkName);
        lines.upTo(lines.all / 4);
        c.arrived(a, sink, lines.all / 8);
        c.killLeader(topic, 0);

        lines.upTo(lines.all / 2);
        c.arrived(a, sink, lines.all * 3 / 8);
        Worker lives = killHost(a, b, "source");
        Worker next = start();
        c.arrived(lives, sink, lines.all / 2);

        lines.upTo(lines.all * 3 / 4);
        c.arrived(lives, sink, lines.all * 5 / 8);
        worker = killHost(lives, next, sinkName);
        c.killCoordinator(group);
        lines.upTo(lines.all);
        c.arrived(worker, sink, lines.all);
        System.err.printf("distributed: %d lines, %d of them repeated%n", sink.next, sink.repeated);
        return "";
    }

    /** The source alone, in transactions: whoever reads what is committed finds each line once, in its place. */
    String exactlyOnce() throws Exception {
        Worker a = start();
        Worker b = start();
        lines = new Lines(c.work.resolve(name + ".in"), c.lines);
        Map<String, String> source = new HashMap<>(c.source("source", lines.source, topic));
        source.put("exactly.once.support", "required"); // refused if the connector has none
        put(a, source);
        c.running(a, "source");
        Properties p = c.properties();
        p.put("isolation.level", "read_committed");
        p.put("enable.auto.commit", "false");
        try (var consumer = new KafkaConsumer<>(p, new StringDeserializer(), new StringDeserializer())) {
            List<TopicPartition> tp = List.of(new TopicPartition(topic, 0));
            consumer.assign(tp);
            consumer.seekToBeginning(tp);
            lines.upTo(lines.all / 4);
            int next = committed(consumer, 0, lines.all / 8);
            c.killLeader(topic, 0);
            lines.upTo(lines.all / 2);
            next = committed(consumer, next, lines.all * 3 / 8);
            killHost(a, b, "source");
            lines.upTo(lines.all * 3 / 4);
            next = committed(consumer, next, lines.all * 5 / 8);
            c.ask("/kill?transactional=" + URLEncoder.encode(group + "-source-0", StandardCharsets.UTF_8)); // the task's producer
            lines.upTo(lines.all);
            committed(consumer, next, lines.all);
            var surplus = consumer.poll(Duration.ofSeconds(3));
            Program.check(surplus.isEmpty(), "%d records come after the last line", surplus.count());
        }
        lines.close();
        return "";
    }

    /** Reads the lines from next to end, and returns the number of the one after the last that came. */
    private int committed(KafkaConsumer<String, String> consumer, int next, int end) {
        while (next < end) {
            Program.check(c.inTime(), "%d of %d lines are committed", next, end);
            for (var r : consumer.poll(Duration.ofMillis(200))) {
                Program.check(next < lines.all && r.value().equals(Lines.line(next)), "<%s> came instead of line %d", r.value(), next);
                next++;
            }
        }
        return next;
    }

    /** Kills the worker on which a connector's task runs, waits for the task to run on the other one, and returns that. */
    private Worker killHost(Worker a, Worker b, String connector) throws Exception {
        String host = c.running(a, connector);
        Worker dies = host.equals(a.address) ? a : b;
        Worker lives = dies == a ? b : a;
        Program.check(host.equals(dies.address), "%s runs on %s, which is neither %s nor %s", connector, host, a.address, b.address);
        dies.process.kill();
        c.await(connector + " on the other worker", () -> {
            String now = c.running(lives, connector);
            return now.equals(lives.address) ? null : "it is said to run on " + now;
        });
        return lives;
    }

    /** The sink's offsets, its group's, are read and taken back through REST (KIP-875): everything comes once more. Then the connectors go. */
    String sinkOffsets() throws Exception {
        Program.check(worker != null, "the case distributed has left no worker");
        String path = "/connectors/" + sinkName;
        c.await("the sink's offsets", () -> {
            JsonNode o = worker.get(path + "/offsets").path("offsets");
            boolean end = o.size() == 1 && o.path(0).path("partition").path("kafka_topic").asText().equals(topic)
                && o.path(0).path("offset").path("kafka_offset").asInt() >= lines.all;
            return end ? null : o.toString();
        });
        c.await("the sink stopped", () -> {
            worker.request("PUT", path + "/stop", null);
            JsonNode s = worker.get(path + "/status");
            return s.path("connector").path("state").asText().equals("STOPPED") && s.path("tasks").isEmpty() ? null : s.toString();
        });
        c.await("the offsets gone", () -> {
            worker.request("DELETE", path + "/offsets", null);
            return null;
        });
        Path again = c.work.resolve("again.out");
        put(worker, c.sink(sinkName, again, topic));
        c.await("the sink resumed", () -> {
            worker.request("PUT", path + "/resume", null);
            return null;
        });
        Lines.Sink sink = lines.new Sink(sinkName, again);
        c.arrived(worker, sink, lines.all);
        for (String name : new String[] {"source", sinkName}) {
            c.await(name + " gone", () -> {
                if (worker.get("/connectors").toString().contains("\"" + name + "\"")) {
                    worker.request("DELETE", "/connectors/" + name, null);
                }
                return worker.get("/connectors").toString().contains("\"" + name + "\"") ? "it is there" : null;
            });
        }
        lines.close();
        return "";
    }
}
