package adapter;

import static adapter.Interceptor.PROCEED;

import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collections;
import java.util.IdentityHashMap;
import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.stream.Stream;
import org.apache.kafka.common.utils.internals.Exit;

/** The hooks that let tests run side by side in one JVM, and quickly. They also apply to a run against Kafka. */
final class IsolationHooks {
    private static final String EXTENSION = "org.apache.kafka.common.test.junit.ClusterTestExtensions";
    private static final String EXIT = "org.apache.kafka.common.utils.internals.Exit";
    private static final String SASL_SETUP = "kafka.api.SaslSetup";

    private IsolationHooks() {
    }

    static void register() {
        // These would take the threads of other tests for a leak.
        Interceptor.disable(EXTENSION, "beforeEach");
        Interceptor.disable(EXTENSION, "afterEach");
        Interceptor.disable("kafka.server.QuorumTestHarness$", "verifyNoUnexpectedThreads");

        // Each test has its own replacements for System.exit and Runtime.halt.
        Interceptor.replace(EXIT, "setExitProcedure", (self, args) -> setExitProcedure(args[0]));
        Interceptor.replace(EXIT, "resetExitProcedure", (self, args) -> setExitProcedure(null));
        Interceptor.replace(EXIT, "setHaltProcedure", (self, args) -> setHaltProcedure(args[0]));
        Interceptor.replace(EXIT, "resetHaltProcedure", (self, args) -> setHaltProcedure(null));
        Interceptor.replace(EXIT, "exit", (self, args) -> exit(TestContext.current().exitProcedure, args));
        Interceptor.replace(EXIT, "halt", (self, args) -> exit(TestContext.current().haltProcedure, args));

        Interceptor.replace(SASL_SETUP, "$init$", (self, args) -> Jaas.initWithoutKerberos(args[0]));
        Interceptor.replace(SASL_SETUP, "startSasl", (self, args) -> Jaas.write(args[0]));
        Interceptor.disable(SASL_SETUP, "closeSasl");
        Interceptor.replace("org.apache.kafka.common.security.JaasContext", "defaultContext",
            (self, args) -> Jaas.load(args[0], args[2]));

        // These only save time.
        Interceptor.changeResult(EXTENSION, "provideTestTemplateInvocationContexts", runs -> oncePerConfig(runs));
        Interceptor.replace("org.apache.kafka.connect.util.clusters.EmbeddedConnectCluster", "startConnect",
            (self, args) -> loadPluginsQuickly(self));
        Interceptor.replace("org.apache.kafka.test.TestSslUtils", "generateKeyPair",
            (self, args) -> KeyPairs.next(args[0]));

        if (Options.SOFT_ASSERTIONS) {
            Interceptor.replace("org.junit.jupiter.api.AssertEquals", "failNotEqual", (self, args) -> failSoftly(args));
        }
    }

    private static Object setExitProcedure(Object procedure) {
        TestContext.current().exitProcedure = procedure;
        return null;
    }

    private static Object setHaltProcedure(Object procedure) {
        TestContext.current().haltProcedure = procedure;
        return null;
    }

    private static Object exit(Object procedure, Object[] args) {
        if (procedure == null) {
            throw new IllegalStateException("the test would end the JVM: " + Arrays.toString(args));
        }
        String message = args.length > 1 ? (String) args[1] : null;
        ((Exit.Procedure) procedure).execute((Integer) args[0], message);
        return null;
    }

    /** Kafka runs most tests with separate controllers and with combined ones. For Chronik the two are the same. */
    private static Object oncePerConfig(Object runs) {
        Set<Object> seen = Collections.newSetFromMap(new IdentityHashMap<>());
        return ((Stream<?>) runs).filter(run -> seen.add(Reflection.field(run, "clusterConfig")));
    }

    /** Without this, each Connect worker would scan all jars for plugins. */
    private static Object loadPluginsQuickly(Object connectCluster) {
        Map<String, String> workerProps = Reflection.field(connectCluster, "workerProps");
        workerProps.putIfAbsent("plugin.discovery", "service_load");
        return PROCEED;
    }

    /** Notes a mismatch and lets the test continue, which shows what lies behind the first difference. */
    private static Object failSoftly(Object[] args) {
        List<String> callers = new ArrayList<>();
        for (StackTraceElement frame : new Throwable().getStackTrace()) {
            // A test that waits for a condition needs the exception to try again.
            if (frame.getMethodName().matches("retry.*|tryUntil.*|waitForCondition|waitUntilTrue")) {
                return PROCEED;
            }
            if (frame.getFileName() != null && frame.getFileName().contains("Test.") && callers.size() < 3) {
                callers.add(frame.getMethodName() + ":" + frame.getLineNumber());
            }
        }

        TestContext.current().failedSoftly = true;
        Output.append("mismatches.txt", callers + "\t" + args[0] + "\t" + args[1]);
        return null;
    }
}
