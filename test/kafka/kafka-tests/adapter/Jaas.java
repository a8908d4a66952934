package adapter;

import java.io.File;
import java.nio.file.Files;
import java.security.URIParameter;
import java.util.List;
import javax.security.auth.login.Configuration;
import kafka.api.SaslSetup;
import org.apache.kafka.common.config.types.Password;
import org.apache.kafka.common.security.JaasContext;
import org.apache.kafka.security.JaasTestUtils;
import scala.Option;
import scala.collection.Seq;
import scala.jdk.javaapi.CollectionConverters;

/** Gives each Scala test its own JAAS file, where the trait SaslSetup would replace that of the JVM. */
final class Jaas {
    private Jaas() {
    }

    /** Initializes the trait without its Kerberos server, which would need many further jars. */
    static Object initWithoutKerberos(Object test) {
        SaslSetup setup = (SaslSetup) test;
        setup.kafka$api$SaslSetup$$serverKeytabFile_$eq(Option.empty());
        setup.kafka$api$SaslSetup$$clientKeytabFile_$eq(Option.empty());
        return null;
    }

    /** Writes the file of the running test. */
    @SuppressWarnings("unchecked")
    static Object write(Object sections) throws Exception {
        List<JaasTestUtils.JaasSection> list = CollectionConverters.asJava((Seq<JaasTestUtils.JaasSection>) sections);
        TestContext.current().jaasFile = JaasTestUtils.writeJaasContextsToFile(list);
        return null;
    }

    /** Returns a section of the running test's file, for a client or a broker without sasl.jaas.config. */
    static Object load(Object type, Object section) throws Exception {
        File file = TestContext.current().jaasFile;
        if (file == null) {
            return Interceptor.PROCEED;
        }
        Configuration configuration = Configuration.getInstance("JavaLoginConfig", new URIParameter(file.toURI()));

        // Kafka shares a login among all clients that have the same text here.
        Password identity = new Password(section + Files.readString(file.toPath()));
        return new JaasContext((String) section, (JaasContext.Type) type, configuration, identity);
    }
}
