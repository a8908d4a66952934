package policies

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/testutil/docpage"
)

// kafkaVersion is the release of Java's clients.
const kafkaVersion = "4.4.0"

// The program is a team's member. It checks the admin client's errors, and runs a Streams application with each protocol.
func TestJavaUnderTheManualsExample(t *testing.T) {
	if os.Getenv("CHRONIK_POLICIES_JAVA") == "" {
		t.Skip("make policies runs this test, which needs Java and Maven")
	}

	cache, err := os.UserCacheDir()
	check(t, err)
	jars := filepath.Join(cache, "chronik", "policies")
	jvm := filepath.Dir(docpage.Path(t, "test/clients/jvm/jars.sh"))
	install := exec.CommandContext(t.Context(), "bash", filepath.Join(jvm, "jars.sh"), filepath.Join(jvm, "kafka-streams", "pom.xml"), kafkaVersion)
	install.Env = append(os.Environ(), "CACHE="+jars)
	if output, err := install.CombinedOutput(); err != nil {
		t.Fatalf("fetching the jars: %v\n%s", err, output)
	}

	c := start(t, 3)
	c.apply(manualsExample(t))
	output, err := exec.CommandContext(t.Context(), "java", "-Xmx256m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC",
		"-Dorg.slf4j.simpleLogger.defaultLogLevel=error", "-cp", filepath.Join(jars, kafkaVersion, "*"),
		"testdata/Member.java", c.logins[0], password, t.TempDir()).CombinedOutput()
	t.Logf("%s", output)
	check(t, err)

	if described := c.must("policy describe payments. -o json"); strings.Contains(described, "violations") {
		t.Errorf("the application's topics break the policy:\n%s", described)
	}
}
