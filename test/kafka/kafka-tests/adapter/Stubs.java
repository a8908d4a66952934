package adapter;

import java.util.Optional;
import org.mockito.MockMakers;
import org.mockito.MockSettings;
import org.mockito.Mockito;
import org.mockito.invocation.InvocationOnMock;
import scala.Option;

/**
 * Makes stubs for the objects inside Kafka's brokers that tests look into. A stub answers what a client can find out.
 * Any other call skips the test.
 */
final class Stubs {
    /** The answer to a call that the stub does not support. */
    static final Object UNKNOWN = new Object();

    /** Answers a call. An Optional also serves for a method that returns Scala's Option. */
    interface Answers {
        Object to(String method, InvocationOnMock call) throws Throwable;
    }

    private Stubs() {
    }

    static <T> T of(TestContext context, Class<T> type, Answers answers) {
        MockSettings settings = Mockito.withSettings()
            .mockMaker(MockMakers.SUBCLASS)
            .stubOnly()
            .defaultAnswer(call -> answer(context, type, answers, call));
        return Mockito.mock(type, settings);
    }

    /** Returns a stub of the type that a call returns. */
    static Object resultOf(TestContext context, InvocationOnMock call, Answers answers) {
        return of(context, call.getMethod().getReturnType(), answers);
    }

    private static Object answer(TestContext context, Class<?> type, Answers answers, InvocationOnMock call)
            throws Throwable {
        String method = call.getMethod().getName();
        if (method.equals("toString")) {
            return type.getSimpleName();
        }

        // Scala compiles the default value of a parameter to such a method.
        if (method.contains("$default$")) {
            return call.callRealMethod();
        }

        Object answer = answers.to(method, call);
        if (answer == UNKNOWN) {
            throw context.skip(type.getSimpleName() + "." + method);
        }
        if (answer instanceof Optional<?> optional && call.getMethod().getReturnType() == Option.class) {
            return Option.apply(optional.orElse(null));
        }
        return answer;
    }
}
