package policies

import (
	"context"
	"crypto/sha256"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/testutil/docpage"
	"github.com/chronik-go/chronik/internal/testutil/poll"
	"github.com/chronik-go/chronik/test/support/harness"
)

const (
	// kafkaVersion is the release of Java's clients, Kafka Connect and MirrorMaker.
	kafkaVersion = "4.4.0"
	// javaBound is how long a busy machine may take for one step of a Java program.
	javaBound = 10 * time.Minute
)

// The program is a team's member. It checks the admin client's errors, and runs a Streams application with each
// protocol.
func TestJavaUnderTheManualsExample(t *testing.T) {
	streams := jars(t, "test/kafka/clients/jvm/kafka-streams/pom.xml")
	c := startWithExample(t)

	t.Log(execute(t, java(streams, "testdata/Member.java", c.logins[0], password, t.TempDir())...))
	c.checkCompliance()
}

// jars returns the class path of the dependencies of a POM. Without make suite NAME=policies, it skips the test.
func jars(t *testing.T, pom string) string {
	if os.Getenv("CHRONIK_POLICIES_JAVA") == "" {
		t.Skip("make suite NAME=policies runs this test, which needs Java and Maven")
	}

	pom = docpage.Path(t, pom)
	text, err := os.ReadFile(pom)
	check(t, err)
	cache, err := os.UserCacheDir()
	check(t, err)

	// jars.sh fetches only once, so a changed POM needs another directory.
	dir := filepath.Join(cache, "chronik", "policies", fmt.Sprintf("%.8x", sha256.Sum256(text)))
	execute(t, "env", "CACHE="+dir, "bash", docpage.Path(t, "test/kafka/clients/jvm/jars.sh"), pom, kafkaVersion)
	return filepath.Join(dir, kafkaVersion, "*")
}

// java returns the command line of a small JVM.
func java(classPath string, args ...string) []string {
	return slices.Concat([]string{
		"java", "-Xmx384m", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC",
		"-Dorg.slf4j.simpleLogger.defaultLogLevel=error", "-cp", classPath,
	}, args)
}

// execute runs a program to its end, and returns its standard output.
func execute(t *testing.T, command ...string) string {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), javaBound)
	defer cancel()

	var errs strings.Builder
	cmd := exec.CommandContext(ctx, command[0], command[1:]...)
	cmd.Stderr = &errs
	cmd.WaitDelay = bound
	output, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v\n%s%s", cmd, err, output, &errs)
	}
	return string(output)
}

// background runs a program until the test ends. Its log is among the test's artifacts.
func background(t *testing.T, name string, command ...string) *harness.Node {
	return harness.StartProcess(t, filepath.Join(t.ArtifactDir(), name+".log"), command...)
}

// governed is a cluster of three nodes with the manual's example policy.
type governed struct {
	*cluster
	// auditLog is the file that all nodes append to.
	auditLog string
}

func startWithExample(t *testing.T) governed {
	auditLog := filepath.Join(t.ArtifactDir(), "audit.log")
	c := start(t, 3, func(cfg *config.Node) { cfg.AuditLog = auditLog })
	c.apply(manualsExample(t))
	return governed{cluster: c, auditLog: auditLog}
}

// addUser creates a user with ACLs, which are the items of a YAML list. They must suffice for all its requests.
func (c governed) addUser(name, acls string) {
	c.apply(fmt.Sprintf("users: [{name: %s, password: {file: %s}}]\nacls:%s", name, c.file(password), acls))
	c.t.Cleanup(c.checkRequests)
}

// login returns the properties with which a Java client logs in, once for each prefix of their names.
func (c governed) login(user string, prefixes ...string) string {
	const properties = `
%[1]sbootstrap.servers=%[2]s
%[1]ssecurity.protocol=SASL_PLAINTEXT
%[1]ssasl.mechanism=SCRAM-SHA-512
%[1]ssasl.jaas.config=org.apache.kafka.common.security.scram.ScramLoginModule required username=%[3]q password=%[4]q;
`
	var all strings.Builder
	for _, prefix := range prefixes {
		fmt.Fprintf(&all, properties, prefix, strings.Join(c.logins, ","), user, password)
	}
	return all.String()
}

// audited returns the lines of the audit log that have a text.
func (c governed) audited(text string) []string {
	log, err := os.ReadFile(c.auditLog)
	check(c.t, err)

	lines := slices.Collect(strings.Lines(string(log)))
	return slices.DeleteFunc(lines, func(line string) bool { return !strings.Contains(line, text) })
}

// checkRequests checks that no ACL or policy has stopped a request. The programs often just log that, and go on.
func (c governed) checkRequests() {
	stopped := slices.Concat(c.audited("a request was refused"), c.audited("violate"))
	if len(stopped) > 0 {
		c.t.Errorf("the cluster has stopped requests:\n%s", strings.Join(stopped, ""))
	}
}

// checkCompliance checks that no topic breaks the policy.
func (c governed) checkCompliance() {
	c.t.Helper()
	if described := c.must("policy describe payments. -o json"); strings.Contains(described, "violations") {
		c.t.Errorf("the program's topics break the policy:\n%s", described)
	}
}

// await waits until try returns nil. It gives up at once if a program has ended.
func (c governed) await(try func() error) {
	c.t.Helper()
	poll.Every(time.Second).For(javaBound).NoError(c.t, func() error {
		if c.t.Failed() {
			c.t.FailNow()
		}
		return try()
	})
}

// values returns the values of a topic's records. isolation is "committed" or "all".
func (c governed) values(topic, isolation string) ([]string, error) {
	output, err := c.chronik("consume", topic, "--from", "start", "--until", "end", "--isolation", isolation)
	records, _, _ := strings.Cut(output, "note: ") // Notes follow the records, as on a transaction that is still open.
	return strings.Fields(records), err
}
