package session

import (
	"cmp"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
)

// slowResponse is the age from which an unanswered request, or a command that should be brief, counts as waiting.
const slowResponse = time.Second

// Waits finds out what a session is waiting for. It is a hook of the Kafka client, so it covers every command. It is
// safe for concurrent use.
type Waits struct {
	// Fetched says that records have arrived. Members of share groups set it themselves, because OnFetchBatchRead
	// is not called for them.
	Fetched atomic.Bool

	mu      sync.Mutex
	own     func() string             // the command's own account, which takes precedence; may be nil
	pending map[sentRequest]time.Time // since when each kind of request has had no response
	step    string                    // what the newest request or connection attempt was for
	due     time.Time                 // when a brief command should have ended; zero for other commands
	retried string                    // the first step after due; it stays, because retries alternate between steps
}

type sentRequest struct {
	address string
	key     kmsg.Key
}

func brokerAddress(b kgo.BrokerMetadata) string { return net.JoinHostPort(b.Host, fmt.Sprint(b.Port)) }

func newWaits() *Waits { return &Waits{pending: map[sentRequest]time.Time{}} }

// expectBrief says that the command is connected and normally ends at once, so that late requests are retries.
func (w *Waits) expectBrief() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.due = time.Now().Add(slowResponse)
	w.step = "partition leaders" // For these the client repeats only Metadata requests.
}

// Set names what the command waits for from now on.
func (w *Waits) Set(text string) { w.Follow(Always(text)) }

// Follow is set for a text that changes, and is empty while the command makes progress. Another goroutine calls awaited.
func (w *Waits) Follow(awaited func() string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.own = awaited
}

// OnBrokerWrite implements kgo.HookBrokerWrite.
func (w *Waits) OnBrokerWrite(b kgo.BrokerMetadata, key int16, _ int, _, _ time.Duration, _ error) {
	w.mu.Lock()
	defer w.mu.Unlock()
	req := sentRequest{brokerAddress(b), kmsg.Key(key)}
	switch req.key {
	case kmsg.Fetch, kmsg.ShareFetch: // A broker holds these until there are records.
		return
	case kmsg.Metadata, kmsg.ApiVersions, kmsg.SASLHandshake, kmsg.SASLAuthenticate: // These only prepare other requests.
	case kmsg.FindCoordinator:
		w.step = "the group or transaction coordinator"
	default:
		w.step = "the cluster to complete " + req.key.Name()
	}
	if _, waiting := w.pending[req]; !waiting {
		w.pending[req] = time.Now()
	}
	w.noteRetry()
}

// OnBrokerE2E implements kgo.HookBrokerE2E. The client calls it for failed requests too.
func (w *Waits) OnBrokerE2E(b kgo.BrokerMetadata, key int16, _ kgo.BrokerE2E) {
	w.mu.Lock()
	defer w.mu.Unlock()
	delete(w.pending, sentRequest{brokerAddress(b), kmsg.Key(key)})
}

// OnBrokerConnect implements kgo.HookBrokerConnect.
func (w *Waits) OnBrokerConnect(b kgo.BrokerMetadata, _ time.Duration, _ net.Conn, err error) {
	if err == nil {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	w.step = fmt.Sprintf("a connection to %s (%s)", brokerAddress(b), reason(err))
	w.noteRetry()
}

// noteRetry is called with mu held.
func (w *Waits) noteRetry() {
	if w.retried == "" && !w.due.IsZero() && time.Now().After(w.due) {
		w.retried = w.step
	}
}

// OnFetchBatchRead implements kgo.HookFetchBatchRead.
func (w *Waits) OnFetchBatchRead(kgo.BrokerMetadata, string, int32, kgo.FetchBatchMetrics) {
	w.Fetched.Store(true)
}

// awaited is the argument of announce.
func (w *Waits) awaited() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.own != nil {
		if text := w.own(); text != "" {
			return text
		}
	}
	text := ""
	oldest := time.Now().Add(-slowResponse)
	for req, since := range w.pending {
		if since.Before(oldest) {
			oldest = since
			text = fmt.Sprintf("%s to respond to %s", req.address, req.key.Name())
		}
	}
	return cmp.Or(w.retried, text)
}
