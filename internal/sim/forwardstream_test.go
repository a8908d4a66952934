package sim

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/raft/transport"
)

// The order of produced batches depends on the transport's stream having no gaps, so the simulated one must have none.
func TestNoForwardedRequestOvertakesALostOne(t *testing.T) {
	for _, tc := range []struct {
		name  string
		pause time.Duration // between the lost request and the second one
		want  []string
	}{
		{"the second request finds the stream broken", 10 * ms, []string{"lost: unknown", "second: unknown", "third: handled"}},
		{"the sender has noticed the loss by then", 3 * time.Second, []string{"lost: unknown", "second: handled", "third: handled"}},
	} {
		t.Run(tc.name, func(t *testing.T) {
			s := newTrial(t, 3)
			s.must(s.Run(time.Second))
			link := s.w.Network.Link(1, 2)

			var got []string
			forward := func(name string) {
				const unknownMethod = 0xffff // The peer answers it with an error of its own.
				link.From.Process.Forward(2, unknownMethod, nil, func(_ []byte, err error) {
					_, answered := errors.AsType[*transport.RemoteError](err)
					switch {
					case answered:
						got = append(got, name+": handled")
					case errors.Is(err, transport.ErrUnknownOutcome):
						got = append(got, name+": unknown")
					default:
						t.Errorf("%s: %v", name, err)
					}
				})
			}

			link.Loss = 1
			forward("lost")
			link.Loss = 0

			s.must(s.Run(tc.pause))
			forward("second")
			s.must(s.Run(10 * ms))
			forward("third")

			s.await("all requests have ended", func() bool { return len(got) == len(tc.want) })
			if !slices.Equal(got, tc.want) {
				t.Errorf("got %q, want %q", got, tc.want)
			}
		})
	}
}
