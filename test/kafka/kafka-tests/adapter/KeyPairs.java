package adapter;

import java.security.KeyPair;
import java.security.KeyPairGenerator;
import java.security.NoSuchAlgorithmException;
import java.util.ArrayList;
import java.util.List;

/** Reuses RSA keys, which would take most of the time of the tests with TLS. */
final class KeyPairs {
    /** This is enough for a test's brokers and clients. Only tests that create clients in a loop ask for more. */
    private static final int MAX_KEYS = 12;

    private static final List<KeyPair> GENERATED = new ArrayList<>();

    private KeyPairs() {
    }

    /** Returns a key pair that the running test has not had yet, as long as there is one. */
    static synchronized Object next(Object algorithm) throws NoSuchAlgorithmException {
        if (!algorithm.equals("RSA")) {
            return Interceptor.PROCEED;
        }

        int index = TestContext.current().keyPairsTaken.getAndIncrement() % MAX_KEYS;
        if (index == GENERATED.size()) {
            KeyPairGenerator generator = KeyPairGenerator.getInstance("RSA");
            generator.initialize(2048);
            GENERATED.add(generator.generateKeyPair());
        }
        return GENERATED.get(index);
    }
}
