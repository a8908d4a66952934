package broker

import (
	"context"
	"errors"
	"net"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/quota"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/kafka/activity"
	"github.com/chronik-go/chronik/internal/kafka/request"
)

// A request is counted for its client (package activity) on the node that the client is connected to, even if another
// node does the work.

// errConnectionClosed names the outcome of a request that has closed its connection. It is never sent.
var errConnectionClosed = &kerr.Error{Message: "CONNECTION_CLOSED"}

// Users returns what each user has done on this node.
func (b *Broker) Users() []activity.UserTotals { return b.clients.ledger.Users(b.env.Clock.Now()) }

// virtual reports whether the node has made the connection for a single request (answerConsole).
func (c *conn) virtual() bool { return c.mode.Private() && c.mode.Name != request.HTTPListener }

// openAccount begins to count the connection's requests.
func (c *conn) openAccount(client auth.Connection) {
	address := ""
	if host := c.session.Caller().Host; host.IsValid() {
		address = host.String()
	}
	c.activity = c.broker.clients.ledger.Connect(address, c.virtual())

	product, _, _ := strings.Cut(client.UserAgent, " ")
	c.activity.SetLibrary(product)
}

// noteLibrary remembers the library that a client names (KIP-511).
func (c *conn) noteLibrary(req *kmsg.ApiVersionsRequest) {
	if softwareName(req.ClientSoftwareName) && softwareName(req.ClientSoftwareVersion) && !c.virtual() {
		c.activity.SetLibrary(req.ClientSoftwareName + "/" + req.ClientSoftwareVersion)
	}
}

// accountFailure counts a failed authentication. The user name is left out, since it may be a misplaced password.
func (l *loginState) accountFailure() {
	failed := activity.Request{Body: &kmsg.SASLAuthenticateRequest{}, Usage: &activity.Usage{}}
	if l.clientID != nil {
		failed.ClientID = *l.clientID
	}

	failed.Usage.Fail(kerr.SaslAuthenticationFailed)
	l.c.activity.Record(l.c.broker.env.Clock.Now(), &failed)
}

// accountUnanswered counts a request without a response. err is nil unless it closes the connection.
func (c *call) accountUnanswered(now time.Time, err error) {
	clientLeft := errors.Is(err, net.ErrClosed) || errors.Is(err, context.Canceled)
	if err != nil && !clientLeft {
		c.rc.Usage.Fail(errConnectionClosed)
	}
	c.account(now, nil, 0)
}

// account counts a request whose response has bytesOut bytes.
func (c *call) account(now time.Time, resp kmsg.Response, bytesOut int) {
	rc := &c.rc
	if c.countedElsewhere() {
		return
	}

	added := c.conn.activity.ExtendThrottle(now, rc.Quota.Throttle())
	c.conn.broker.metrics.throttled(rc.Quota.Cause(), rc.Quota.Throttle(), added)
	c.conn.broker.metrics.throttled(quota.ConnectionRate, rc.Quota.Queued(), rc.Quota.Queued())

	if req, ok := c.req.(*kmsg.ApiVersionsRequest); ok {
		c.conn.noteLibrary(req)
	}
	if code := coordinatorError(resp); code != 0 {
		rc.Usage.Fail(kerr.TypedErrorForCode(code))
	}

	c.conn.activity.Record(now, &activity.Request{
		User: rc.Who.Principal.Name(), ClientID: rc.Client(), Body: c.req,
		BytesIn: int(rc.Memory - c.decodedBytes), BytesOut: bytesOut,
		Throttle: added + rc.Quota.Queued(), Usage: &rc.Usage,
	})
}

func (c *call) countedElsewhere() bool {
	return c.conn.virtual() && c.rc.Client() != adminapi.ConsoleClient
}

// accountLateDiskReads counts what a response has read from disk while it was sent.
func (c *call) accountLateDiskReads() {
	if !c.countedElsewhere() {
		c.conn.activity.RecordDiskReads(c.conn.broker.env.Clock.Now(), &c.rc.Usage)
	}
}

// coordinatorError returns the error code in a coordinator's response to a member or a producer, or 0. Behind a single
// endpoint another node may have built the response, so that this node's handler has not seen the error.
func coordinatorError(resp kmsg.Response) int16 {
	switch resp := resp.(type) {
	case *kmsg.JoinGroupResponse:
		return resp.ErrorCode
	case *kmsg.SyncGroupResponse:
		return resp.ErrorCode
	case *kmsg.HeartbeatResponse:
		return resp.ErrorCode
	case *kmsg.ConsumerGroupHeartbeatResponse:
		return resp.ErrorCode
	case *kmsg.ShareGroupHeartbeatResponse:
		return resp.ErrorCode
	case *kmsg.StreamsGroupHeartbeatResponse:
		return resp.ErrorCode
	case *kmsg.InitProducerIDResponse:
		return resp.ErrorCode
	case *kmsg.AddOffsetsToTxnResponse:
		return resp.ErrorCode
	case *kmsg.EndTxnResponse:
		return resp.ErrorCode
	case *kmsg.OffsetCommitResponse:
		if len(resp.Topics) > 0 && len(resp.Topics[0].Partitions) > 0 {
			return resp.Topics[0].Partitions[0].ErrorCode
		}
	}
	return 0
}
