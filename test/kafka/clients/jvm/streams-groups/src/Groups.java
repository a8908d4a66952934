import java.util.ArrayList;
import java.util.List;
import org.apache.kafka.common.GroupState;

/** The cases of streams groups. Each goes on with the application as the one before has left it. See test/kafka/clients/README.md. */
final class Groups extends Application {
    private final boolean latest = !version().startsWith("4.2."); // 4.2 has neither static members nor warm-ups

    Groups(String prefix) {
        super(prefix);
        settings.addAll(List.of("num.stream.threads=2", "commit.interval.ms=1000", "transaction.timeout.ms=30000"));
    }

    public static void main(String[] args) throws Exception {
        String name = args[0];
        try (Groups g = new Groups(variable("PREFIX") + "." + name)) {
            g.print(name, "scale-out", g::scaleOut);
            g.print(name, "rolling-restart", g::rollingRestart);
            if (g.latest) {
                g.print(name, "static-instances", g::staticInstances);
            }
            g.print(name, "switch-protocol", g::switchProtocol);
            if (g.latest) {
                g.print(name, "streams-tool", g::tool);
            }
        }
    }

    String oneInstance() throws Exception {
        configure("streams.initial.rebalance.delay.ms", "0");
        open(4);
        start("a");
        awaitBalance(2);
        return "";
    }

    private String scaleOut() throws Exception {
        oneInstance();
        start("b");
        if (latest) {
            await("a warm-up", () -> describe().members().stream().anyMatch(m -> size(m.assignment().warmupTasks()) > 0) ? null : "there is none");
        }
        killCoordinator(prefix);
        awaitBalance(4);
        configure("streams.num.standby.replicas", "1");
        return query();
    }

    /** Both instances name the same host for each word and one standby, and that host has the exact count. */
    private String query() throws Exception {
        flowing = false;
        for (int w = 0; w < WORDS; w++) {
            String word = "" + w;
            await("the count of word " + word, () -> {
                String got = lookUp("a", word) + ", " + lookUp("b", word);
                return got.equals("a 1 " + rounds + ", a 1 null") || got.equals("b 1 null, b 1 " + rounds) ? null : got + " after " + rounds;
            });
        }
        awaitCounts();
        flowing = true;
        return "";
    }

    private String lookUp(String instance, String word) throws Exception {
        Child c = instances.get(instance);
        int before = c.printed().size();
        c.tell(word);
        await("an answer of " + instance, () -> c.printed().size() > before ? null : "it is silent");
        return c.printed().get(before);
    }

    private String rollingRestart() throws Exception {
        stop("a", "leave");
        killLeader(prefix + "-counts-changelog", 0);
        start("a");
        awaitBalance(4);
        instances.remove("b").kill();
        awaitBalance(2);
        if (latest) {
            start("b", "group.instance.id=b");
        } else {
            start("b");
        }
        killCoordinator(prefix);
        awaitBalance(4);
        return query();
    }

    private String staticInstances() throws Exception {
        int before = describe().groupEpoch();
        stop("b", "close");
        start("b", "group.instance.id=b");
        awaitBalance(4);
        int after = describe().groupEpoch();
        check(after == before, "the restart has raised the group's epoch from %d to %d", before, after);
        return query();
    }

    private void stopAll() throws Exception {
        for (String name : List.copyOf(instances.keySet())) {
            stop(name, "leave");
        }
        await("an empty group", () -> admin.listGroups().all().get().stream()
            .anyMatch(g -> g.groupId().equals(prefix) && g.groupState().orElseThrow() == GroupState.EMPTY) ? null : "it has members");
    }

    private String switchProtocol() throws Exception {
        for (String setting : List.of("group.protocol=classic", "group.protocol=streams", "changed=true")) {
            stopAll();
            start("a", setting, "num.stream.threads=1");
            awaitCounts();
        }
        return "";
    }

    private String tool() throws Exception {
        tool(prefix + " +Stable", "--list", "--state");
        tool("ACTIVE: 0:\\[0,1,2,3\\]", "--describe", "--members", "--verbose", "--group", prefix);

        // The tool reads the end offsets before the committed ones, so its lag can be negative while events flow.
        flowing = false;
        awaitCounts();
        tool(topic("events") + " +3 +\\d+", "--describe", "--group", prefix);

        stopAll();
        tool(topic("events") + " +3 +0", "--reset-offsets", "--to-earliest", "--input-topic", topic("events"), "--execute", "--group", prefix);
        tool("Successful", "--delete-offsets", "--input-topic", topic("events"), "--group", prefix);
        tool("was successful", "--delete", "--delete-all-internal-topics", "--group", prefix);
        await("the end of the internal topics", () -> admin.listTopics().names().get().stream().filter(t -> t.startsWith(prefix + "-")).findAny().orElse(null));
        return "";
    }

    /** Runs kafka-streams-groups.sh, which must print something like a regular expression. */
    private void tool(String want, String... args) throws Exception {
        List<String> command = new ArrayList<>(List.of("java", "-XX:TieredStopAtLevel=1", "-Dorg.slf4j.simpleLogger.defaultLogLevel=error", "-cp",
            variable("CACHE") + "/tools/4.4.0/*", "org.apache.kafka.tools.streams.StreamsGroupCommand", "--bootstrap-server", bootstrap));
        command.addAll(List.of(args));
        Process p = new ProcessBuilder(command).redirectErrorStream(true).start();
        String out = new String(p.getInputStream().readAllBytes());
        check(p.waitFor() == 0 && out.matches("(?s).*" + want + ".*"), "%s has not printed %s, but: %s", List.of(args), want, out);
    }
}
