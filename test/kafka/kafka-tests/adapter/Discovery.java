package adapter;

import java.lang.reflect.Method;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Comparator;
import java.util.List;
import org.junit.platform.commons.support.HierarchyTraversalMode;
import org.junit.platform.commons.support.ReflectionSupport;

/** Finds the methods of a class that are integration tests. */
final class Discovery {
    private static final String CLUSTER_TEST = "ClusterTests?|ClusterTemplate";
    private static final String PLAIN_TEST = "Test|ParameterizedTest";

    private Discovery() {
    }

    /** Returns a line with the class and the method for each test. A class that does not exist has no lines. */
    static List<String> list(List<String> classes) {
        List<String> lines = new ArrayList<>();
        for (String name : classes) {
            try {
                for (Method test : tests(load(name))) {
                    lines.add(name + "\t" + test.getName());
                }
            } catch (ClassNotFoundException e) {
                // The Go program reports a class without tests.
            }
        }
        return lines.stream().distinct().toList();
    }

    /** Loads a class without running its static initializers. */
    static Class<?> load(String name) throws ClassNotFoundException {
        return Class.forName(name, false, Discovery.class.getClassLoader());
    }

    /**
     * Returns the tests of a class by name, without those that Kafka has disabled. If some tests have a cluster
     * annotation, the others start no broker, and are left out because they say nothing about Chronik.
     */
    static List<Method> tests(Class<?> type) {
        List<Method> methods = methods(type);
        String kind = methods.stream().anyMatch(m -> annotated(m, CLUSTER_TEST)) ? CLUSTER_TEST : PLAIN_TEST;

        return methods.stream()
            .filter(m -> annotated(m, kind) && !annotated(m, "Disabled"))
            .sorted(Comparator.comparing(Method::getName).thenComparing(Method::toString))
            .toList();
    }

    /** Reports whether the tests of a class share a setup. The Scala harness's methods only look for threads. */
    static boolean sharesSetup(Class<?> type) {
        return methods(type).stream()
            .anyMatch(m -> annotated(m, "BeforeAll|AfterAll") && !m.getName().matches("setUpClass|tearDownClass"));
    }

    private static List<Method> methods(Class<?> type) {
        return ReflectionSupport.findMethods(type, m -> true, HierarchyTraversalMode.TOP_DOWN);
    }

    private static boolean annotated(Method method, String pattern) {
        return Arrays.stream(method.getAnnotations()).anyMatch(a -> a.annotationType().getSimpleName().matches(pattern));
    }
}
