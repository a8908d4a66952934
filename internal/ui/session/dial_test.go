package session

import (
	"errors"
	"io"
	"net"
	"slices"
	"strings"
	"testing"
	"time"
)

// listen returns the address of a broker that accepts connections, and answers requests only if it
// is told to.
func listen(t *testing.T, answers bool) string {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	if answers {
		go func() {
			for {
				conn, err := l.Accept()
				if err != nil {
					return
				}
				if _, err := io.ReadFull(conn, make([]byte, 4)); err == nil {
					_, _ = conn.Write([]byte{0, 0, 0, 0})
				}
				conn.Close()
			}
		}()
	}
	return l.Addr().String() // without Accept the kernel takes connections, as for a process that hangs
}

func TestTheBrokerThatAnswersComesFirst(t *testing.T) {
	hangs, lives := listen(t, false), listen(t, true)
	d := &dialer{}
	if got := d.quickest(t.Context(), []string{hangs, lives}); !slices.Equal(got, []string{lives, hangs}) {
		t.Errorf("first is %v, %s hangs", got, hangs)
	}
}

// A broker that hangs costs a command little time, and once only.
func TestABrokerThatHangsIsLeftAlone(t *testing.T) {
	hangs := listen(t, false)
	d := &dialer{patience: 50 * time.Millisecond}
	conn, err := d.Dial(t.Context(), "tcp", hangs)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	if err := conn.SetReadDeadline(time.Now().Add(time.Hour)); err != nil { // as a client does that waits for an answer
		t.Fatal(err)
	}
	if _, err := conn.Read(make([]byte, 1)); !errors.Is(err, errSilent) {
		t.Errorf("reading from it: %v", err)
	}
	d.silent[hangs] = silence{patience: time.Minute, until: time.Now().Add(time.Hour)}
	if _, err := d.Dial(t.Context(), "tcp", hangs); !errors.Is(err, errSilent) {
		t.Errorf("connecting again: %v", err)
	}
	if why := d.String(); !strings.Contains(why, hangs+": ") || !strings.Contains(why, errSilent.Error()) {
		t.Errorf("the reason is %q", why)
	}
}
