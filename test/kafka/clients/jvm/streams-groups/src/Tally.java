import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.time.Duration;
import java.util.Properties;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.CloseOptions;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StoreQueryParameters;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.errors.StreamsException;
import org.apache.kafka.streams.kstream.Materialized;
import org.apache.kafka.streams.state.QueryableStoreTypes;

/**
 * An instance of an application that repartitions events by their word, joins them with a table, and counts them. The arguments are
 * its settings. It reads commands: "leave", "close" (which keeps a static member's place), or a word to look up.
 */
final class Tally {
    public static void main(String[] args) throws Exception {
        Properties p = new Properties();
        p.put("default.key.serde", Serdes.StringSerde.class);
        p.put("default.value.serde", Serdes.StringSerde.class);
        p.put("statestore.cache.max.bytes", 0); // every count is sent
        for (String setting : args) {
            p.put(setting.split("=")[0], setting.split("=")[1]);
        }
        String app = p.getProperty("application.id");
        StreamsBuilder b = new StreamsBuilder();
        var joined = b.<String, String>stream(app + ".events").selectKey((key, word) -> word).join(b.table(app + ".words"), (word, known) -> word);
        joined.groupByKey().count(Materialized.as("counts")).toStream().mapValues(n -> n.toString()).to(app + ".counts");
        joined.filter((key, word) -> false).groupByKey().count(Materialized.as("empty")); // must not keep a warm-up from ending
        if (p.remove("changed") != null) {
            joined.groupByKey().count(Materialized.as("added"));
        }
        KafkaStreams streams = new KafkaStreams(b.build(), p);
        streams.setStateListener((state, before) -> {
            if (state == KafkaStreams.State.ERROR) {
                Runtime.getRuntime().halt(1);
            }
        });
        System.out.println(System.currentTimeMillis());
        streams.start();
        var in = new BufferedReader(new InputStreamReader(System.in));
        String line;
        while ((line = in.readLine()) != null && !line.equals("leave") && !line.equals("close")) {
            System.out.println(lookUp(streams, line));
        }
        var how = "close".equals(line) ? CloseOptions.GroupMembershipOperation.REMAIN_IN_GROUP : CloseOptions.GroupMembershipOperation.LEAVE_GROUP;
        System.exit(streams.close(CloseOptions.groupMembershipOperation(how).withTimeout(Duration.ofSeconds(90))) ? 0 : 1);
    }

    /** The host of a word's active task, the number of its standbys, and its count if the task is active here. */
    private static String lookUp(KafkaStreams streams, String word) {
        try {
            var where = streams.queryMetadataForKey("counts", word, Serdes.String().serializer());
            var store = streams.store(StoreQueryParameters.fromNameAndType("counts", QueryableStoreTypes.keyValueStore()));
            return where == null ? "unknown" : where.activeHost().host() + " " + where.standbyHosts().size() + " " + store.get(word);
        } catch (StreamsException e) {
            return e.getClass().getName();
        }
    }
}
