package broker

import (
	"bytes"
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/base/spool"
)

func TestUnreadResponsesHoldHalfOfTheirMemoryAtMost(t *testing.T) {
	f := newFleet(t, 1, func(_ int32, c *Config) {
		c.AnswerBytes = 4 << 20
		c.Spool = spool.New(spool.Config{Dir: t.TempDir(), MaxBytes: 1 << 30, CheckDisk: func(int64) error { return nil }})
	})
	b := f.nodes[1].b
	req := &kmsg.DescribeConfigsRequest{Version: 3, IncludeDocumentation: true}
	for i := range 40 {
		name := fmt.Sprint("t", i)
		f.topic(name, 1)
		req.Resources = append(req.Resources, kmsg.DescribeConfigsRequestResource{ResourceType: kmsg.ConfigResourceTypeTopic, ResourceName: name})
	}

	var first []byte
	for sent := 0; sent < 2*b.cfg.AnswerBytes; sent += len(first) {
		_, begin, _, closed := b.Connect(auth.Connection{Listener: "PLAINTEXT"})
		defer closed()
		finish, _, err := begin(t.Context(), req.Key(), req.Version, req.AppendTo([]byte{0xff, 0xff}))
		if err != nil {
			t.Fatal(err)
		}
		parts, release, err := finish(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		defer release()

		got, err := parts[0].AppendTo(nil)
		if first == nil {
			first = got
		}
		if err != nil || !bytes.Equal(got, first) {
			t.Fatalf("the response has changed: %v", err)
		}
	}

	if memory := b.env.Answers; memory.InUse() > memory.Size()/2 || b.cfg.Spool.Total() == 0 {
		t.Errorf("the responses hold %d of %d bytes, and %d were spooled", memory.InUse(), memory.Size(), b.cfg.Spool.Total())
	}
}
