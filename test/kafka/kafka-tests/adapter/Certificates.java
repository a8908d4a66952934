package adapter;

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.GeneralSecurityException;
import java.security.KeyStore;
import java.security.cert.Certificate;
import java.security.cert.X509Certificate;
import java.util.ArrayList;
import java.util.Base64;
import java.util.Collections;
import java.util.List;
import java.util.regex.Pattern;
import javax.net.ssl.SSLSession;
import javax.security.auth.x500.X500Principal;
import kafka.server.KafkaConfig;
import org.apache.kafka.common.security.auth.KafkaPrincipalBuilder;
import org.apache.kafka.common.security.auth.SslAuthenticationContext;
import org.apache.kafka.common.security.ssl.DefaultSslEngineFactory;

/** Converts a broker's key store and trust store to the PEM files that a Chronik listener reads. */
final class Certificates {
    private final KeyStore keys;
    private final KeyStore trust;
    private final char[] keyPassword;

    /** Reads the stores with Kafka's own code, which knows all their formats. */
    Certificates(KafkaConfig config) {
        try (DefaultSslEngineFactory factory = new DefaultSslEngineFactory()) {
            factory.configure(config.values());
            keys = factory.keystore();
            trust = factory.truststore();
        }
        keyPassword = config.getPassword("ssl.key.password").value().toCharArray();
    }

    /** Writes node.key, node.crt and ca.crt. */
    void write(Path dir) throws IOException, GeneralSecurityException {
        String alias = keys.aliases().nextElement();
        Files.createDirectories(dir);
        Cluster.writeSecret(dir.resolve("node.key"), pem("PRIVATE KEY", keys.getKey(alias, keyPassword).getEncoded()));
        Files.writeString(dir.resolve("node.crt"), pem(List.of(keys.getCertificateChain(alias))));
        Files.writeString(dir.resolve("ca.crt"), pem(trusted()));
    }

    /**
     * Returns rules for --certificate-names that do what a test's plugin does. The tests sign each certificate with its
     * own key, so the trust store has all of them. A subject that the plugin keeps gets no rule, so that the test
     * checks how Chronik formats it.
     */
    String namingRules(KafkaPrincipalBuilder plugin, String listener) throws GeneralSecurityException {
        List<String> rules = new ArrayList<>();
        for (Certificate certificate : trusted()) {
            X500Principal subject = ((X509Certificate) certificate).getSubjectX500Principal();
            SSLSession session = Stubs.of(TestContext.current(), SSLSession.class,
                (method, call) -> method.equals("getPeerPrincipal") ? subject : Stubs.UNKNOWN);
            String name = plugin.build(new SslAuthenticationContext(session, Wire.LOOPBACK, listener)).getName();

            if (!name.equals(subject.getName())) {
                rules.add("RULE:^" + Pattern.quote(subject.getName()) + "$/" + name + "/");
            }
        }
        rules.add("DEFAULT");
        return String.join(",", rules);
    }

    private List<Certificate> trusted() throws GeneralSecurityException {
        List<Certificate> certificates = new ArrayList<>();
        for (String alias : Collections.list(trust.aliases())) {
            certificates.add(trust.getCertificate(alias));
        }
        return certificates;
    }

    private static String pem(List<Certificate> certificates) throws GeneralSecurityException {
        StringBuilder text = new StringBuilder();
        for (Certificate certificate : certificates) {
            text.append(pem("CERTIFICATE", certificate.getEncoded()));
        }
        return text.toString();
    }

    private static String pem(String label, byte[] der) {
        String base64 = Base64.getMimeEncoder(64, "\n".getBytes()).encodeToString(der);
        return "-----BEGIN " + label + "-----\n" + base64 + "\n-----END " + label + "-----\n";
    }
}
