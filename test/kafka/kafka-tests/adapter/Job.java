package adapter;

import java.lang.reflect.Method;
import java.util.ArrayList;
import java.util.List;

/**
 * The tests that one lane runs in a row: one method, or all methods of a class that share a setup.
 *
 * @param lock names state that is global in the JVM, or is empty. Jobs with the same lock never overlap.
 */
record Job(Class<?> type, String lock, List<Method> methods) {
    /** Reads a plan. Each line has a class, its lock and the names of its methods, separated by tabs. */
    static List<Job> read(List<String> plan) throws ClassNotFoundException {
        List<Job> jobs = new ArrayList<>();
        for (String line : plan) {
            List<String> fields = List.of(line.split("\t"));
            Class<?> type = Discovery.load(fields.get(0));
            String lock = fields.get(1);
            List<String> names = fields.subList(2, fields.size());
            List<Method> tests = Discovery.tests(type);

            if (Discovery.sharesSetup(type)) {
                jobs.add(new Job(type, lock, named(tests, names)));
                continue;
            }
            for (String name : names) {
                jobs.add(new Job(type, lock, named(tests, List.of(name))));
            }
        }
        return jobs;
    }

    private static List<Method> named(List<Method> tests, List<String> names) {
        return tests.stream().filter(m -> names.contains(m.getName())).toList();
    }
}
