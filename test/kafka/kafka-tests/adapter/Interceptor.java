package adapter;

import static net.bytebuddy.matcher.ElementMatchers.any;
import static net.bytebuddy.matcher.ElementMatchers.isDeclaredBy;
import static net.bytebuddy.matcher.ElementMatchers.named;

import java.io.PrintStream;
import java.lang.instrument.ClassFileTransformer;
import java.lang.instrument.Instrumentation;
import java.nio.charset.StandardCharsets;
import java.security.ProtectionDomain;
import java.util.HashMap;
import java.util.Map;
import java.util.function.UnaryOperator;
import net.bytebuddy.ByteBuddy;
import net.bytebuddy.agent.ByteBuddyAgent;
import net.bytebuddy.asm.Advice;
import net.bytebuddy.asm.AsmVisitorWrapper;
import net.bytebuddy.asm.MemberSubstitution;
import net.bytebuddy.description.type.TypeDescription;
import net.bytebuddy.dynamic.ClassFileLocator;
import net.bytebuddy.dynamic.scaffold.TypeValidation;
import net.bytebuddy.implementation.bytecode.assign.Assigner;
import net.bytebuddy.pool.TypePool;

/**
 * Puts hooks into Kafka's classes as they load. The jars stay as they are.
 *
 * <p>No class with a hook may load before {@link #install}. So the code that registers a hook refers to other classes
 * only inside a lambda: a method reference would load its class at once, and with it some of Kafka's.
 */
public final class Interceptor implements ClassFileTransformer {
    /** A hook returns this to let the original method run. */
    static final Object PROCEED = new Object();

    /** Runs before a method, and returns its result or {@link #PROCEED}. For a static method, self is null. */
    interface Hook {
        Object call(Object self, Object[] args) throws Throwable;
    }

    private record Hooks(Hook before, UnaryOperator<Object> after) {
    }

    /** The hooks by class and method. They do not change after {@link #install}. */
    private static final Map<String, Map<String, Hooks>> HOOKS = new HashMap<>();

    private final ClassFileLocator files = ClassFileLocator.ForClassLoader.ofSystemLoader();
    private final Advice advice = Advice.to(Around.class);

    private Interceptor() {
    }

    /** Registers a hook for all methods of this name that the class declares. */
    static void replace(String type, String method, Hook hook) {
        register(type, method, new Hooks(hook, result -> result));
    }

    /** Registers a function that changes the result of a method. */
    static void changeResult(String type, String method, UnaryOperator<Object> change) {
        register(type, method, new Hooks((self, args) -> PROCEED, change));
    }

    /** Turns a method without a result into one that does nothing. */
    static void disable(String type, String method) {
        replace(type, method, (self, args) -> null);
    }

    private static void register(String type, String method, Hooks hooks) {
        HOOKS.computeIfAbsent(type, name -> new HashMap<>()).put(method, hooks);
    }

    /** Activates the hooks. It fails if one of them would have no effect, as after a change of Kafka's version. */
    static void install() {
        Interceptor interceptor = new Interceptor();
        TypePool pool = interceptor.newPool();
        HOOKS.forEach((type, methods) -> {
            TypeDescription description = pool.describe(type).resolve();
            for (String method : methods.keySet()) {
                if (description.getDeclaredMethods().stream().noneMatch(m -> m.getName().equals(method))) {
                    throw new IllegalStateException(type + " has no method " + method);
                }
            }
        });

        Instrumentation instrumentation = ByteBuddyAgent.install();
        for (Class<?> loaded : instrumentation.getAllLoadedClasses()) {
            if (HOOKS.containsKey(loaded.getName())) {
                throw new IllegalStateException(loaded.getName() + " was loaded before its hooks");
            }
        }
        instrumentation.addTransformer(interceptor);
    }

    @Override
    public byte[] transform(ClassLoader loader, String path, Class<?> redefined, ProtectionDomain domain, byte[] bytes) {
        if (path == null || redefined != null) {
            return null;
        }

        // The JVM would ignore an exception of a transformer.
        String name = path.replace('/', '.');
        try {
            if (HOOKS.containsKey(name)) {
                return rewrite(name, advice.on(m -> HOOKS.get(name).containsKey(m.getName())));
            }
            if (capturesConsole(name, bytes)) {
                return rewrite(name, consoleOfTest());
            }
        } catch (Throwable e) {
            Output.error("instrumenting " + name, e);
        }
        return null;
    }

    private TypePool newPool() {
        return TypePool.Default.WithLazyResolution.of(files);
    }

    private byte[] rewrite(String name, AsmVisitorWrapper change) {
        TypePool pool = newPool();
        return new ByteBuddy()
            .with(TypeValidation.DISABLED)
            .decorate(pool.describe(name).resolve(), files)
            .visit(change)
            .make(pool)
            .getBytes();
    }

    private static boolean capturesConsole(String name, byte[] bytes) {
        if (!name.startsWith("org.apache.kafka.tools.") || !name.contains("Test")) {
            return false;
        }
        String text = new String(bytes, StandardCharsets.ISO_8859_1);
        return text.contains("setOut") || text.contains("setErr");
    }

    private static AsmVisitorWrapper consoleOfTest() throws NoSuchMethodException {
        return MemberSubstitution.relaxed()
            .method(named("setOut").and(isDeclaredBy(System.class)))
            .replaceWith(Console.class.getMethod("setOut", PrintStream.class))
            .method(named("setErr").and(isDeclaredBy(System.class)))
            .replaceWith(Console.class.getMethod("setErr", PrintStream.class))
            .on(any());
    }

    /** Runs a method's hook. It returns null to proceed, or else an array with the result, which may itself be null. */
    public static Object[] before(String type, String method, Object self, Object[] args) throws Throwable {
        Object result = HOOKS.get(type).get(method).before().call(self, args);
        return result == PROCEED ? null : new Object[] {result};
    }

    /** Returns what the caller gets of the original method's result. */
    public static Object after(String type, String method, Object result) {
        return HOOKS.get(type).get(method).after().apply(result);
    }

    /** Byte Buddy copies this code to the beginning and the end of each method with a hook. */
    public static final class Around {
        @Advice.OnMethodEnter(skipOn = Advice.OnNonDefaultValue.class)
        public static Object[] enter(
                @Advice.Origin("#t") String type,
                @Advice.Origin("#m") String method,
                @Advice.This(optional = true) Object self,
                @Advice.AllArguments Object[] args) throws Throwable {
            return before(type, method, self, args);
        }

        @Advice.OnMethodExit
        public static void exit(
                @Advice.Origin("#t") String type,
                @Advice.Origin("#m") String method,
                @Advice.Enter Object[] replacement,
                @Advice.Return(readOnly = false, typing = Assigner.Typing.DYNAMIC) Object result) {
            result = replacement != null ? replacement[0] : after(type, method, result);
        }
    }
}
