package adapter;

import java.security.KeyPair;
import java.security.KeyPairGenerator;
import java.security.NoSuchAlgorithmException;
import java.util.ArrayList;
import java.util.List;

/** Reuses RSA keys, which would take most of the time of the tests with TLS. Within a test, all keys differ. */
final class KeyPairs {
    private static final List<KeyPair> GENERATED = new ArrayList<>();

    private KeyPairs() {
    }

    /** Returns a key pair that the running test has not had yet. */
    static synchronized Object next(Object algorithm) throws NoSuchAlgorithmException {
        if (!algorithm.equals("RSA")) {
            return Interceptor.PROCEED;
        }

        int index = TestContext.current().keyPairsTaken.getAndIncrement();
        if (index == GENERATED.size()) {
            KeyPairGenerator generator = KeyPairGenerator.getInstance("RSA");
            generator.initialize(2048);
            GENERATED.add(generator.generateKeyPair());
        }
        return GENERATED.get(index);
    }
}
