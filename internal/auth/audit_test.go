package auth

import (
	"bytes"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"strings"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
)

// audited returns an audit log that writes lines without times, and the clock that it goes by.
func audited(level slog.Level) (*Audit, *bytes.Buffer, *clock.Sim) {
	out, now := new(bytes.Buffer), clock.NewSim(time.Unix(1_700_000_000, 0))
	h := slog.NewTextHandler(out, &slog.HandlerOptions{Level: level, ReplaceAttr: func(_ []string, a slog.Attr) slog.Attr {
		if a.Key == slog.TimeKey {
			return slog.Attr{}
		}
		return a
	}})
	return NewAudit(slog.New(h), now), out, now
}

var reads = Attempt{Principal: "User:alice", Host: netip.MustParseAddr("10.0.0.1"), Operation: Read.String(), Resource: Topic.String(), Name: "t"}

func because(s string) func() string { return func() string { return s } }

func TestEachRefusalIsLoggedOnceAMinute(t *testing.T) {
	a, out, now := audited(slog.LevelInfo)
	for range 3 {
		a.Refused(reads, false, because("no ACL allows it"))
	}
	const line = "level=WARN msg=\"a request was refused\" principal=User:alice host=10.0.0.1 operation=Read resource=Topic name=t reason=\"no ACL allows it\"\n"
	if out.String() != line {
		t.Errorf("%s", out)
	}
	out.Reset()
	now.Advance(auditInterval)
	if want := "level=WARN msg=\"lines were left out of the log\" message=\"a request was refused\" " +
		"repeated=2 omitted=0 client=User:alice\n"; out.String() != want {
		t.Errorf("%s", out)
	}
	out.Reset()
	a.Refused(reads, false, because("no ACL allows it"))
	now.Advance(auditInterval)
	if out.String() != line {
		t.Errorf("in the next minute: %s", out)
	}
	if now.Pending() > 0 {
		t.Error("a timer runs although nothing happens")
	}
}

// Whatever attackers send, a minute has a bounded number of lines of bounded length, and the log
// says how many are missing. It does not help them to claim another name each time.
func TestStrangersCannotFillTheLog(t *testing.T) {
	a, out, _ := audited(slog.LevelInfo)
	each, most := decisions[loginRefused].each, decisions[loginRefused].most
	host := func(i int) netip.Addr { return netip.AddrFrom4([4]byte{10, 0, byte(i >> 8), byte(i)}) }
	for i := range 3 * each {
		a.LoginRefused(Attempt{Principal: User(fmt.Sprint(i, strings.Repeat("ä", 100_000))), Host: host(0),
			Resource: OfListener, Name: "PUBLIC"}, strings.Repeat("\n", 100_000))
	}
	if lines := strings.Count(out.String(), "\n"); lines != each || out.Len() > each*4<<10 {
		t.Errorf("%d lines with %d bytes of one address", lines, out.Len())
	}
	for i := range 3 * most {
		a.LoginRefused(Attempt{Host: host(i), Resource: OfListener, Name: "PUBLIC"}, "guess")
	}
	if lines := strings.Count(out.String(), "\n"); lines != most {
		t.Errorf("%d lines of all addresses", lines)
	}
	out.Reset()
	a.Flush()
	sums := out.String()
	if lines := strings.Count(sums, "\n"); lines > maxSummaries ||
		!strings.Contains(sums, fmt.Sprintf("message=\"a login was refused\" repeated=0 omitted=%d client=10.0.0.0\n", 2*each+1)) {
		t.Errorf("%d lines: %s", lines, sums)
	}
}

// Repeated refusals of one user do not keep the refusals of other users out of the log.
func TestOneUserDoesNotSilenceTheRefusalsOfOthers(t *testing.T) {
	a, out, now := audited(slog.LevelInfo)
	noisy := reads
	noisy.Principal = "User:noisy"
	for i := range 100_000 {
		noisy.Name = fmt.Sprint(i)
		a.Refused(noisy, false, because("no ACL allows it"))
	}
	a.Refused(reads, false, because("no ACL allows it"))
	if s := out.String(); strings.Count(s, "User:noisy") != decisions[requestRefused].each || !strings.Contains(s, "principal=User:alice") {
		t.Errorf("%d lines of the noisy user, and of the other one %t", strings.Count(s, "User:noisy"), strings.Contains(s, "principal=User:alice"))
	}
	out.Reset()
	now.Advance(auditInterval)
	if want := fmt.Sprintf("omitted=%d client=User:noisy\n", 100_000-decisions[requestRefused].each); !strings.HasSuffix(out.String(), want) {
		t.Errorf("%s, want %s", out, want)
	}
}

// A separate audit log has successful logins. The node's log has them at level debug only.
func TestLoginsAreInTheAuditLogOfItsOwn(t *testing.T) {
	a, out, _ := audited(slog.LevelInfo)
	a.LoggedIn(reads, "SCRAM-SHA-512")
	if out.Len() > 0 {
		t.Errorf("in the node's log: %s", out)
	}
	NewOwnAudit(a.log, nil, a.clock).LoggedIn(reads, "SCRAM-SHA-512")
	if want := `msg="a client has logged in" principal=User:alice host=10.0.0.1 operation=Login`; !strings.Contains(out.String(), want) {
		t.Errorf("%s", out)
	}
}

func TestLoginsAreLoggedOncePerReason(t *testing.T) {
	a, out, _ := audited(slog.LevelInfo)
	at := Attempt{Host: netip.MustParseAddr("10.0.0.1"), Resource: OfListener, Name: "PUBLIC"}
	for range 2 {
		a.LoginRefused(at, "expired")
		a.LoginRefused(at, "another issuer")
	}
	if s := out.String(); strings.Count(s, "\n") != 2 || !strings.Contains(s, "operation=Login resource=Listener name=PUBLIC reason=expired") {
		t.Errorf("%s", s)
	}
}

func TestGrantsAreLoggedAtDebug(t *testing.T) {
	a, out, _ := audited(slog.LevelInfo)
	a.Allowed(reads, because("x"))
	if a.LogsAllowed() || out.Len() > 0 {
		t.Errorf("at info: %s", out)
	}
	a, out, _ = audited(slog.LevelDebug)
	a.Allowed(reads, because("x"))
	if !a.LogsAllowed() || !strings.Contains(out.String(), "level=DEBUG msg=\"a request was allowed\" principal=User:alice") {
		t.Errorf("at debug: %s", out)
	}
}

func TestHostOfAConnection(t *testing.T) {
	for addr, want := range map[string]string{"10.0.0.1:5": "10.0.0.1", "[::ffff:10.0.0.1]:5": "10.0.0.1", "[fe80::1%eth0]:5": "fe80::1"} {
		a, err := netip.ParseAddrPort(addr)
		if err != nil {
			t.Fatal(err)
		}
		if got := HostOf(net.TCPAddrFromAddrPort(a)); got.String() != want {
			t.Errorf("%s: %s", addr, got)
		}
	}
	if HostOf(nil).IsValid() || HostOf(&net.UnixAddr{Name: "x"}).IsValid() {
		t.Error("a host without an address")
	}
}
