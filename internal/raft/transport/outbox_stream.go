package transport

import (
	"sync"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// outboxStream sends the messages of an outbox on a stream.
type outboxStream struct {
	box *outbox
	cfg *Config
	w   frameWriter // only for the goroutine that calls outbox.Step

	// refused is set when the peer has refused a frame. If an entry was corrupt in this node's
	// memory, its known checksum (Config.Checksum) does not match. The peer would refuse the same
	// frame forever, and block the messages of all Raft groups behind it. So on the next stream,
	// checksums are at first computed from the bytes as they are. Then the entry arrives, and the
	// follower finds the corruption before it applies the entry (docs/internals/raft.md, rule 19).
	refused   bool
	sumItself time.Time // until this time Config.Checksum is not used

	mu      sync.Mutex
	asked   time.Time // when the unanswered probe was sent, zero if there is none
	largest int       // bytes of the largest frame sent since the peer's last answer
}

func (b *outboxStream) attach(stream grpc.ClientStream) {
	if b.refused {
		b.refused, b.sumItself = false, b.cfg.Clock.Now().Add(recomputeChecksumsFor)
	}
	b.answered()
	until := b.sumItself
	b.box.Attach(func(envs []Envelope) error {
		b.w.checksum = b.cfg.Checksum
		if !until.IsZero() && b.cfg.Clock.Now().Before(until) {
			b.w.checksum = nil
		}
		bufs, err := encodeEnvelopes(&b.w, envs)
		if err != nil {
			return err
		}
		b.mu.Lock()
		b.largest = max(b.largest, bufs.Len())
		b.mu.Unlock()
		return stream.SendMsg(&outFrame{bufs})
	})
}

func (b *outboxStream) broken(error) { b.box.Break() }

func (b *outboxStream) receive(stream grpc.ClientStream) error {
	for {
		var in inFrame
		if err := stream.RecvMsg(&in); err != nil {
			b.refused = b.refused || status.Code(err) == codes.DataLoss // see Server.badFrame
			return err
		}
		in.free()
		b.answered()
	}
}

func (b *outboxStream) answered() {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.asked, b.largest = time.Time{}, 0
}

// probe sends an empty frame, which the peer must answer, unless such a frame is still unanswered. It returns false if
// that answer is overdue. The timeout grows by a second for each MB of the largest frame sent since the last answer.
func (b *outboxStream) probe() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.asked.IsZero() {
		return time.Since(b.asked) < b.cfg.KeepaliveTimeout+time.Duration(b.largest)*time.Microsecond
	}
	b.asked = time.Now()
	b.box.Probe()
	return true
}
