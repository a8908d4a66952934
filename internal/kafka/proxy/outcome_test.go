package proxy

import (
	"errors"
	"fmt"
	"reflect"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/raft/transport"
)

func TestForwardFailuresByFate(t *testing.T) {
	for err, code := range map[error]int16{
		transport.ErrNotSent: 6, transport.ErrPeerDown: 6, transport.ErrPeerUnknown: 6, transport.ErrClosed: 6,
		transport.ErrUnknownOutcome: 7, transport.ErrOverloaded: 19, transport.ErrTooLarge: 10,
	} {
		if o := notForwarded(2, fmt.Errorf("x: %w", err)); o.Err.Code != code || !o.BreaksRoute {
			t.Errorf("%v: %+v, want %d", err, o, code)
		}
		// The stream names the cause together with ErrNotSent.
		if o := notForwarded(2, errors.Join(transport.ErrNotSent, err)); o.Err.Code != code {
			t.Errorf("%v, not sent: error %d, want %d", err, o.Err.Code, code)
		}
	}
}

func TestOutcomeSurvivesTheWire(t *testing.T) {
	for _, o := range []Outcome{
		{BaseOffset: 5, AppendTime: -1, LogStart: 2, Leader: NoLeader},
		{Err: kerr.InvalidTimestamp, Message: "bad", BaseOffset: -1, AppendTime: -1, LogStart: -1, Leader: Leader{3, 9}, BreaksRoute: true,
			Records: []partition.RecordError{{Index: 1, Message: "one"}, {Index: 7, Message: ""}}},
	} {
		got, err := decodeOutcome(o.encode())
		if err != nil || fmt.Sprint(got) != fmt.Sprint(o) {
			t.Errorf("%+v became %+v (%v)", o, got, err)
		}
		for i := range o.encode() {
			if _, err := decodeOutcome(o.encode()[:i]); err == nil {
				t.Errorf("%d bytes passed for a whole outcome", i)
			}
		}
	}
}

func FuzzOutcome(f *testing.F) {
	o := Refused(kerr.NotLeaderForPartition)
	f.Add(o.encode())
	f.Fuzz(func(t *testing.T, b []byte) {
		o, err := decodeOutcome(b)
		if err != nil {
			return
		}
		if again, err := decodeOutcome(o.encode()); err != nil || !reflect.DeepEqual(o.BaseOffset, again.BaseOffset) {
			t.Fatalf("%+v: %v", o, err)
		}
		_, _ = decodeBatch(b)
	})
}
