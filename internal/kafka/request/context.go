package request

import (
	"fmt"
	"net"
	"strconv"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/base/waits"
	"github.com/chronik-go/chronik/internal/kafka/access"
	"github.com/chronik-go/chronik/internal/kafka/activity"
	"github.com/chronik-go/chronik/internal/kafka/capacity"
)

// Context is a handler's information about a request besides its body.
type Context struct {
	Key, Version int16
	ClientID     *string
	// Mode is the configuration of the client's listener.
	Mode   ListenerConfig
	Remote net.Addr
	// Received is when the last byte of the request arrived.
	Received time.Time
	// Memory is the bytes that the request holds, with its frame.
	Memory int64
	// Socket is the client's connection. It may be nil.
	Socket auth.Socket
	// Delayed says that Delay has succeeded.
	Delayed bool

	// FromPeer says that the node Peer has forwarded the request for a client. This node must answer without asking a
	// third one. ForwardedHost is the client's address, if that node has given it.
	FromPeer      bool
	Peer          int32
	ForwardedHost string

	// Subject has the requesting client and its permissions.
	access.Subject
	// Session is the session of the client's connection to this node. It is nil for a forwarded request.
	Session *access.Session
	// Holder counts what the client holds of the node's shared limits. It may be nil.
	Holder *waits.Holder
	// Reader says how fast the connection reads records. It is nil for a forwarded request. Records is the memory of
	// the records in a HeldResponse, which releases it.
	Reader  *capacity.Reader
	Records capacity.Lease
	// Quota counts the request against the client's quotas.
	Quota access.Meter
	// Usage collects the topics, disk reads and errors that are counted for the client.
	Usage activity.Usage

	held       int64 // bytes of answerMemory that the answer holds
	unanswered bool  // see leaveUnanswered
}

// Delay asks for the memory with which a request can wait for remote replication, and reports whether it has that. Only
// the first stage may call it.
func (rc *Context) Delay() bool {
	if !rc.Delayed {
		rc.Delayed = rc.Socket == nil || rc.Socket.Delay(rc.Memory)
	}
	return rc.Delayed
}

// Client returns the client's id, which is empty if it has given none.
func (rc *Context) Client() string {
	if rc.ClientID == nil {
		return ""
	}
	return *rc.ClientID
}

// Host returns the client's address as Kafka shows it.
func (rc *Context) Host() string {
	if rc.ForwardedHost != "" || rc.Remote == nil {
		return rc.ForwardedHost
	}
	host, _, err := net.SplitHostPort(rc.Remote.String())
	if err != nil {
		host = rc.Remote.String()
	}
	return "/" + host
}

// LeaseRecords begins rc.Records, and returns it.
func (rc *Context) LeaseRecords(memory *capacity.RecordMemory) *capacity.Lease {
	reader := rc.Reader
	if reader == nil {
		reader = &capacity.Reader{Pace: capacity.Peer}
	}

	rc.Records = memory.Lease(reader)
	return &rc.Records
}

// Reserved returns the bytes that are reserved for the answer.
func (rc *Context) Reserved() int64 { return rc.held }

// Unanswered says that the connection must end without an answer, because this node stops.
func (rc *Context) Unanswered() bool { return rc.unanswered }

// Abandoned says whether the client has closed the connection. The client may have continued through another node while
// this one was stalled. Its old request would then undo newer ones. Checking the request's context is not enough,
// because the context ends only when the connection's reader finds the end of the stream.
func (rc *Context) Abandoned() bool {
	return rc.Session != nil && rc.Session.ClosedByClient()
}

// Name names a refused request and its client for the log.
func Name(key, version int16, clientID *string) string {
	client := ""
	if clientID != nil {
		client = ShortName(*clientID)
	}
	return fmt.Sprintf("%s (API key %d, version %d) of client %q", APIName(key), key, version, client)
}

// APIName returns the label of an API that is served.
func APIName(key int16) string {
	if n := kmsg.NameForKey(key); n != "" {
		return n
	}
	return strconv.Itoa(int(key))
}
