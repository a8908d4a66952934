package cli

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net"
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/testutil/freeport"
	"github.com/chronik-go/chronik/internal/testutil/long"
)

// What was typed as 7d or 1GB is stored as Kafka stores it, and the command says what a unit means
// that others count differently.
func TestValuesAsPeopleTypeThem(t *testing.T) {
	beside(t)
	single(t)
	code, _, errs := chronik(t, "", "topic", "create", "v", "-p", "1", "-c", "retention.ms=7d", "-c", "retention.bytes=1GB",
		"-c", "compression.type=ZSTD", "-c", "segment.bytes=64MiB")
	if want := "note: 1GB is 1000000000 bytes, and 1GiB would be 1073741824\n"; code != 0 || !strings.Contains(errs, want) ||
		strings.Count(errs, "note:") != 1 {
		t.Errorf("code %d, %s", code, errs)
	}
	configs := func() string {
		var described []struct {
			Configs []struct{ Name, Value string }
		}
		if err := json.Unmarshal([]byte(must(t, "", "topic", "describe", "v", "-o", "json")), &described); err != nil {
			t.Fatal(err)
		}
		return fmt.Sprint(described[0].Configs)
	}
	if got := configs(); got != "[{compression.type zstd} {retention.bytes 1000000000} {retention.ms 604800000} {segment.bytes 67108864}]" {
		t.Error(got)
	}
	must(t, "", "topic", "alter", "v", "--set", "retention.ms=2 weeks", "--unset", "retention.bytes", "--unset",
		"segment.bytes", "--append", "cleanup.policy=COMPACT", "--execute")
	if got := configs(); got != "[{cleanup.policy delete,compact} {compression.type zstd} {retention.ms 1209600000}]" {
		t.Error(got)
	}
	for want, args := range map[string][]string{
		`retention.ms: "1GB" is not a duration`: {"topic", "alter", "v", "--set", "retention.ms=1GB"},
		`retention.bytes: "7d" is not a number`: {"topic", "create", "w", "-c", "retention.bytes=7d"},
		`"15" has no unit: write 15s`:           {"topic", "list", "--timeout", "15"},
	} {
		if code, _, errs := chronik(t, "", args...); code != 1 || !strings.Contains(errs, want) {
			t.Errorf("%s: code %d, %s", args, code, errs)
		}
	}
	if code, _, errs := chronik(t, "", "quota", "set", "user:ann", "produce=10MB/s", "fetch=1 GiB"); code != 0 ||
		strings.Count(errs, "note:") != 1 || !strings.Contains(errs, "10MB is 10000000 bytes") {
		t.Errorf("code %d, %s", code, errs)
	}
	if out := must(t, "", "quota", "list"); !strings.Contains(out, "produce=10000000 fetch=1GiB") {
		t.Error(out)
	}
}

// watched is standard error that reports a line.
type watched struct {
	bytes.Buffer
	line string
	seen chan struct{}
}

func (s *watched) Write(p []byte) (int, error) {
	had := strings.Contains(s.String(), s.line)
	n, err := s.Buffer.Write(p)
	if !had && strings.Contains(s.String(), s.line) {
		close(s.seen)
	}
	return n, err
}

// unused returns an address of this machine on which nobody listens.
func unused(t *testing.T) string {
	t.Helper()
	ports, err := freeport.Ports(1)
	if err != nil {
		t.Fatal(err)
	}
	return fmt.Sprintf("127.0.0.1:%d", ports[0])
}

// A command that is started before the cluster waits for it.
func TestCommandsWaitForAClusterThatStarts(t *testing.T) {
	long.TestOrRace(t)
	beside(t)
	addr := unused(t)
	errs := &watched{line: "waiting for a broker (" + addr + ": connection refused)", seen: make(chan struct{})}
	var out bytes.Buffer
	code := make(chan int)
	go func() {
		code <- Execute([]string{"topic", "list", "-b", addr, "--timeout", bound.String()}, strings.NewReader(""), &out, errs)
	}()
	select {
	case <-errs.seen:
	case c := <-code:
		t.Fatalf("it ended with code %d: %s", c, errs)
	}
	single(t, func(cfg *config.Node) { cfg.KafkaAddr = addr })
	if c := <-code; c != 0 || !strings.HasPrefix(out.String(), "TOPIC") {
		t.Errorf("code %d, %s%s", c, &out, errs)
	}
}

func TestARefusedConnectionIsNamedWithItsReason(t *testing.T) {
	beside(t)
	a, b := unused(t), unused(t)
	code, _, errs := chronik(t, "", "topic", "list", "-b", a+", "+b, "--timeout", "300ms")
	for _, want := range []string{"within 300ms (", a + ": connection refused", b + ": connection refused", "): is a server running there?"} {
		if code != 1 || !strings.Contains(errs, want) {
			t.Errorf("code %d, %q is missing: %s", code, want, errs)
		}
	}
}

// A broker that accepts connections and says nothing does not hold a command beyond --timeout.
func TestASilentBrokerDoesNotHoldACommand(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	// Held longer, the command would name the client's own time limit as the reason.
	_, _, errs := chronik(t, "", "topic", "list", "-b", l.Addr().String(), "--timeout", "200ms")
	if want := "no answer from " + l.Addr().String() + " within 200ms: is a server running there?"; !strings.Contains(errs, want) {
		t.Errorf("%s does not say %q", errs, want)
	}
}
