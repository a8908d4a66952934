import java.util.Base64;
import java.util.List;
import java.util.Random;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.StringSerializer;

/** Measures how long an application's output stands still, on any cluster. LINES is the state of each task in the case "move", in kB. */
final class Pauses extends Application {
    private Pauses(String name) {
        super(variable("PREFIX") + "." + name);
    }

    public static void main(String[] args) throws Exception {
        try (Pauses p = new Pauses("small")) {
            p.print("pauses", "first", p::first);
            p.print("pauses", "rolling", p::rolling);
        }
        try (Pauses p = new Pauses("undelayed")) {
            p.print("pauses", "undelayed", () -> {
                p.configure("streams.initial.rebalance.delay.ms", "0");
                return p.first();
            });
        }
        try (Pauses p = new Pauses("large")) {
            p.print("pauses", "move", p::move);
        }
    }

    /** From KafkaStreams.start to the first committed output. */
    private String first() throws Exception {
        open(2);
        start("a");
        awaitCounts();
        return firstOutput - Long.parseLong(instances.get("a").printed().get(0)) + " ms";
    }

    private String rolling() throws Exception {
        start("b");
        awaitBalance(2);
        longestPause = 0;
        for (String name : List.of("a", "b")) {
            stop(name, "leave");
            start(name);
            awaitBalance(2);
        }
        return longestPause + " ms";
    }

    /** The state is written to the changelog, from which the first instance restores it. Then a second one takes a task over. */
    private String move() throws Exception {
        flowing = false;
        open(2);
        String changelog = prefix + "-counts-changelog";
        create(changelog);
        Random random = new Random(1);
        byte[] value = new byte[750];
        var settings = properties();
        settings.put("batch.size", 500_000);
        settings.put("linger.ms", 50);
        try (var loader = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer())) {
            for (int i = 0; i < 2 * lines; i++) {
                random.nextBytes(value);
                loader.send(new ProducerRecord<>(changelog, i % 2, "x" + (1_000_000_000 + i), Base64.getEncoder().encodeToString(value)));
            }
        }
        flowing = true;
        start("a");
        awaitBalance(1);
        awaitCounts();
        longestPause = 0;
        start("b");
        awaitBalance(2);
        return longestPause + " ms";
    }
}
