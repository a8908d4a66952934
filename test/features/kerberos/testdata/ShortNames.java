import java.io.PrintStream;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.List;
import org.apache.kafka.common.config.ConfigDef;
import org.apache.kafka.common.security.kerberos.KerberosName;
import org.apache.kafka.common.security.kerberos.KerberosShortNamer;

/** Prints the rules and the principal in each line of a file, with the user name that Kafka derives from them. */
public class ShortNames {
    public static void main(String[] args) throws Exception {
        PrintStream out = new PrintStream(System.out, true, StandardCharsets.UTF_8);
        for (String line : Files.readAllLines(Path.of(args[0]))) {
            String[] fields = line.split("\t");
            out.println(fields[0] + "\t" + fields[1] + "\t" + name(fields[0], fields[1]));
        }
    }

    @SuppressWarnings("unchecked")
    private static String name(String config, String principal) {
        try {
            List<String> rules = (List<String>) ConfigDef.parseType("rules", config, ConfigDef.Type.LIST);
            return KerberosShortNamer.fromUnparsedRules("EXAMPLE.COM", rules).shortName(KerberosName.parse(principal));
        } catch (Exception e) {
            return "REJECTED";
        }
    }
}
