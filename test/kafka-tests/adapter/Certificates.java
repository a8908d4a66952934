package adapter;

import java.io.File;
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
import java.util.Map;
import java.util.regex.Pattern;
import javax.net.ssl.SSLSession;
import javax.security.auth.x500.X500Principal;
import org.apache.kafka.common.security.auth.KafkaPrincipalBuilder;
import org.apache.kafka.common.security.auth.SslAuthenticationContext;

/** Converts a broker's key store and trust store to the PEM files that a Chronik listener reads. */
final class Certificates {
    private final Map<String, String> configs;

    Certificates(Map<String, String> configs) {
        this.configs = configs;
    }

    /** Writes node.key, node.crt and ca.crt. */
    void write(Path dir) throws IOException, GeneralSecurityException {
        Files.createDirectories(dir);

        if (configs.containsKey("ssl.keystore.key")) {
            Cluster.writeSecret(dir.resolve("node.key"), configs.get("ssl.keystore.key"));
            Files.writeString(dir.resolve("node.crt"), configs.get("ssl.keystore.certificate.chain"));
            Files.writeString(dir.resolve("ca.crt"), configs.get("ssl.truststore.certificates"));
            return;
        }

        KeyStore keys = open("ssl.keystore");
        String alias = keys.aliases().nextElement();
        String password = configs.getOrDefault("ssl.key.password", configs.get("ssl.keystore.password"));
        byte[] key = keys.getKey(alias, password.toCharArray()).getEncoded();
        Cluster.writeSecret(dir.resolve("node.key"), pem("PRIVATE KEY", key));
        Files.writeString(dir.resolve("node.crt"), pem(List.of(keys.getCertificateChain(alias))));
        Files.writeString(dir.resolve("ca.crt"), pem(trusted()));
    }

    /**
     * Returns rules for --certificate-names that do what a test's plugin does. The tests sign each certificate with its
     * own key, so the trust store has all of them. A subject that the plugin keeps gets no rule, so that the test
     * checks how Chronik formats it.
     */
    String namingRules(KafkaPrincipalBuilder plugin, String listener) throws IOException, GeneralSecurityException {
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

    private List<Certificate> trusted() throws IOException, GeneralSecurityException {
        KeyStore store = open("ssl.truststore");
        List<Certificate> certificates = new ArrayList<>();
        for (String alias : Collections.list(store.aliases())) {
            certificates.add(store.getCertificate(alias));
        }
        return certificates;
    }

    private KeyStore open(String prefix) throws IOException, GeneralSecurityException {
        File file = new File(configs.get(prefix + ".location"));
        return KeyStore.getInstance(file, configs.get(prefix + ".password").toCharArray());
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
