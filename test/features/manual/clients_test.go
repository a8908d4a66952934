package manual

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
)

const clientsPage = "docs/clients.md"

// node starts a single node whose groups begin at once, and returns a shell beside it.
func (s *terminal) node(t *testing.T) *shell {
	t.Helper()
	s.serve(t, "chronik-server --kafka-config group.initial.rebalance.delay.ms=0")
	return s.shell(t)
}

// exchange runs the producer and the consumer of a language. The last line of its section starts
// the consumer.
func (s *terminal) exchange(t *testing.T, language string) {
	t.Helper()
	sh := s.node(t)
	begin, steps := section(t, clientsPage, "Before you begin"), section(t, clientsPage, language)
	last := &steps[len(steps)-1]
	lines := strings.Split(strings.TrimSpace(last.code), "\n")
	consumer := lines[len(lines)-1]
	last.code = strings.Join(lines[:len(lines)-1], "\n")
	sh.follow(begin[0])
	sh.follow(steps...)
	s.start(t, consumer, begin[1].code).interrupt(t, consumer)

	// The consumer has committed and left, and each language gives the key the same partition.
	group := strings.Join(strings.Fields(sh.run("chronik group describe billing")), " ")
	for _, want := range []string{" 0 members", " orders 2 1 1 0 "} {
		if !strings.Contains(group+" ", want) {
			t.Errorf("after Ctrl-C, want %q in: %s", want, group)
		}
	}
}

func TestGoClient(t *testing.T) {
	t.Parallel()
	open(t).exchange(t, "Go")
}

// openWith returns a terminal that has a tool of install.sh. It skips the test unless make suite NAME=manual
// runs it, which selects the tests whose names begin with TestInstalled.
func openWith(t *testing.T, tool string) *terminal {
	t.Helper()
	if os.Getenv("CHRONIK_MANUAL") == "" {
		t.Skip("it needs more than Go: make suite NAME=manual runs it")
	}
	t.Parallel()
	cache, err := os.UserCacheDir()
	if err != nil {
		t.Fatal(err)
	}
	s := open(t)
	if out, err := exec.CommandContext(t.Context(), "bash", "install.sh", tool, filepath.Join(cache, "chronik-clients"), s.dir).CombinedOutput(); err != nil {
		t.Fatalf("installing %s: %v\n%s", tool, err, out)
	}
	s.env = append(s.env, "KAFKA_HOME="+s.dir+"/kafka", "JDK_JAVA_OPTIONS=-Xmx512m -XX:TieredStopAtLevel=1 -XX:+UseSerialGC")
	return s
}

func TestInstalledKafkaConnect(t *testing.T) {
	openWith(t, "connect").node(t).follow(section(t, clientsPage, "Kafka Connect")...)
}

func TestInstalledJavaClient(t *testing.T) { openWith(t, "java").exchange(t, "Java") }

func TestInstalledPythonClient(t *testing.T) { openWith(t, "python").exchange(t, "Python") }

func TestInstalledNodeClient(t *testing.T) { openWith(t, "node").exchange(t, "Node") }
