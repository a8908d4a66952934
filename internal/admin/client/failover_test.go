package client

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
)

func TestOnlySilenceEndsAReadWithFastFailover(t *testing.T) {
	const responseBytes = 10

	for name, c := range map[string]struct {
		throttle, gap time.Duration // gap is the time before each byte
		sent          int
		cancelled     bool
		want          time.Duration
		timesOut      bool
	}{
		"a vanished node":        {want: 3 * time.Second, timesOut: true},
		"a slow link":            {gap: 2 * time.Second, sent: responseBytes, want: 20 * time.Second},
		"a node that dies later": {gap: 2 * time.Second, sent: 4, want: 11 * time.Second, timesOut: true},
		"a quota":                {throttle: time.Minute, want: 63 * time.Second, timesOut: true},
		"a cancelled request":    {throttle: time.Minute, cancelled: true, timesOut: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				ours, node := net.Pipe()
				defer node.Close()
				go func() {
					for range c.sent {
						time.Sleep(c.gap)
						_, _ = node.Write([]byte{0}) // The reader notices a missing byte.
					}
				}()

				dialer := &failoverDialer{dial: func(context.Context, string, string) (net.Conn, error) { return ours, nil }}
				conn, err := dialer.connect(t.Context(), "tcp", "node")
				if err != nil {
					t.Fatal(err)
				}
				dialer.OnBrokerThrottle(kgo.BrokerMetadata{}, c.throttle, true)

				began := time.Now()
				deadline := began.Add(failoverTimeout)
				if c.cancelled {
					deadline = began
				}
				if err := conn.SetReadDeadline(deadline); err != nil {
					t.Fatal(err)
				}

				_, err = io.ReadFull(conn, make([]byte, responseBytes))
				if errors.Is(err, os.ErrDeadlineExceeded) != c.timesOut || time.Since(began) != c.want {
					t.Errorf("got %v after %v", err, time.Since(began))
				}
			})
		})
	}
}
