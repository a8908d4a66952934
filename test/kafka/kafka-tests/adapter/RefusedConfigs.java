package adapter;

import java.io.IOException;
import java.util.ArrayList;
import java.util.Comparator;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Set;
import java.util.TreeSet;
import java.util.concurrent.ConcurrentHashMap;

/** Asks chronik-server --check with which of a test's broker configs a node would not start. */
final class RefusedConfigs {
    private static final Map<Map<String, String>, Set<String>> CACHE = new ConcurrentHashMap<>();

    private RefusedConfigs() {
    }

    /** Returns the refused keys, and lists them with the server's reasons in refused-configs.txt. */
    static Set<String> among(Map<String, String> configs) throws IOException, InterruptedException {
        Set<String> refused = CACHE.get(configs);
        if (refused == null) {
            refused = check(configs);
            CACHE.put(Map.copyOf(configs), refused);
        }
        return refused;
    }

    private static Set<String> check(Map<String, String> configs) throws IOException, InterruptedException {
        List<String> command = new ArrayList<>(List.of(Options.SERVER, "--check"));
        configs.forEach((key, value) -> command.addAll(List.of("--kafka-config", key + "=" + value)));
        Process check = new ProcessBuilder(command).redirectErrorStream(true).start();
        String output = new String(check.getInputStream().readAllBytes());
        if (check.waitFor() == 0) {
            return Set.of();
        }

        Set<String> refused = new TreeSet<>();
        for (String line : output.split("\n")) {
            Optional<String> key = firstKeyIn(line, configs.keySet());
            if (key.isPresent() && !line.contains("WARN") && !line.contains("warning")) {
                refused.add(key.get());
                Output.append("refused-configs.txt", key.get() + "=" + configs.get(key.get()) + "\t" + line);
            }
        }
        return refused;
    }

    /** Returns the key that a line names first. Of two keys that begin at the same place, it is the longer one. */
    private static Optional<String> firstKeyIn(String line, Set<String> keys) {
        Comparator<String> byPlace = Comparator.comparingInt(line::indexOf);
        return keys.stream().filter(line::contains).min(byPlace.thenComparingInt(key -> -key.length()));
    }
}
