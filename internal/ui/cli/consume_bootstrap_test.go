package cli

import (
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"sync"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/testutil/poll"
	"github.com/chronik-go/chronik/internal/ui/session"
)

// relay returns another address of a broker, and a function that closes it and its connections.
func relay(t *testing.T, broker string) (addr string, stop func()) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	wg.Go(func() {
		for in, err := l.Accept(); err == nil; in, err = l.Accept() {
			out, err := net.Dial("tcp", broker)
			if err != nil {
				in.Close()
				continue
			}
			wg.Go(func() { io.Copy(out, in) })
			wg.Go(func() { io.Copy(in, out) })
			wg.Go(func() { <-ctx.Done(); in.Close(); out.Close() })
		}
	})
	stop = func() { l.Close(); cancel(); wg.Wait() }
	t.Cleanup(stop)
	return l.Addr().String(), stop
}

// watchedOutput calls before at each write.
type watchedOutput struct {
	strings.Builder
	before func()
}

func (w *watchedOutput) Write(b []byte) (int, error) {
	w.before()
	return w.Builder.Write(b)
}

// The first request for a partition's tail or gap may come hours after the command has begun.
func TestConsumeEndsAfterItsBootstrapServerIsGone(t *testing.T) {
	single(t)
	must(t, "", "topic", "create", "t", "-p", "1")
	if err := begin(t, "x", "last").EndTransaction(t.Context(), kgo.TryCommit); err != nil {
		t.Fatal(err)
	}
	poll.NoError(t, bound, func() error {
		if _, ends := logEnds(t, "t"); ends[0] != 2 {
			return fmt.Errorf("no marker: the log ends at %d", ends[0])
		}
		return nil
	})
	addr, stop := relay(t, os.Getenv(session.BrokersVariable))
	out, errs := &watchedOutput{before: stop}, &strings.Builder{}
	args := []string{"consume", "t", "--until-end", "--brokers", addr, "--timeout", bound.String()}
	if code := Execute(args, strings.NewReader(""), out, errs); code != 0 || out.String() != "last\n" {
		t.Errorf("code %d, printed %q, %s", code, out, errs)
	}
}
