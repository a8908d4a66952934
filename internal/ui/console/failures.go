package console

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"slices"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/admin/change"
	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/node/httpserver"
)

// failure is an error with an HTTP status code.
type failure struct {
	status int
	error
}

func (f failure) Unwrap() error { return f.error }

func notFound(format string, args ...any) error {
	return failure{http.StatusNotFound, fmt.Errorf(format, args...)}
}

func badRequest(format string, args ...any) error {
	return failure{http.StatusBadRequest, fmt.Errorf(format, args...)}
}

var errStarting = failure{http.StatusServiceUnavailable,
	errors.New("the node is still starting. This page reloads when it is ready")}

// problem is the content of an error page.
type problem struct {
	Error   string `json:"error"`
	Help    string `json:"help,omitempty"`
	Command string `json:"command,omitempty"`
}

// fail shows an error with a suggested action.
func (c *Console) fail(w http.ResponseWriter, r *request, err error) { c.failWith(w, r, err, false) }

// failForm is fail for a request that may come from a form. The page then has that form, with what the user has typed.
func (c *Console) failForm(w http.ResponseWriter, r *request, err error) {
	c.failWith(w, r, err, true)
}

func (c *Console) failWith(w http.ResponseWriter, r *request, err error, withForm bool) {
	status, p := c.explain(r, err)
	v := view{Title: "The request failed", Data: p}
	if withForm {
		v.Retry = c.retry(r)
	}

	passes := status == http.StatusServiceUnavailable && !errors.Is(err, client.ErrUnread)
	v.Live = passes && r.Method == http.MethodGet && v.Retry == nil
	c.render(w, r, status, "problem", v)
}

// explain returns the HTTP status of an error, and what to tell the user.
func (c *Console) explain(r *request, err error) (int, problem) {
	status := statusOf(err)
	p := problem{Error: sentence(err)}
	switch {
	case errors.Is(r.ctx.Err(), context.DeadlineExceeded):
		status = http.StatusGatewayTimeout
		p.Error = fmt.Sprintf("The cluster has not answered within %v.", requestTime)
		p.Help = "A node may hang: the overview says which can't be reached."
	case refused(err):
		p = r.refusal(err)
	case errors.As(err, new(*kgo.ErrFirstReadEOF)): // the client library's message would wrongly blame TLS
		p.Error = "A node has stopped responding. Reload the page to query the others."
	}

	if status > http.StatusInternalServerError {
		if nodes, of := c.node.Unreachable(); len(nodes) > 0 {
			p.Help = lostNodes(nodes, of)
		}
	}
	return status, p
}

// lostNodes names the nodes that can't be reached, and the next step. Without a majority, a node can't check a login.
// An error page is then all that the user sees, also in place of the overview.
func lostNodes(nodes []int32, of int) string {
	text := fmt.Sprintf("This node can't reach %s. Start what is down, with its data, or check the network.",
		client.NodesNamed(nodes))
	if 2*len(nodes) >= of {
		text += " Only if that data is lost for good, stop all nodes, and run chronik recover with this node's data " +
			"directory. It first shows what would be lost."
	}
	return text
}

// statusOf tells the faults of the cluster from the mistakes of users. A fault remains one if its error is wrapped in a
// failure with the status 400, because a step that checks an input may also ask the cluster.
func statusOf(err error) int {
	is := func(causes ...error) bool {
		return slices.ContainsFunc(causes, func(cause error) bool { return errors.Is(err, cause) })
	}
	f, chosen := errors.AsType[failure](err)
	code, answered := errors.AsType[*kerr.Error](err)
	_, unreachable := errors.AsType[net.Error](err)
	_, partial := errors.AsType[*kadm.ShardErrors](err)
	_, dropped := errors.AsType[*kgo.ErrFirstReadEOF](err)

	switch {
	case refused(err):
		return http.StatusForbidden
	case is(client.ErrUnread, errClosed, httpserver.ErrNotReady):
		return http.StatusServiceUnavailable
	case chosen && f.status != http.StatusBadRequest:
		return f.status
	case is(kerr.UnknownTopicOrPartition, kerr.UnknownTopicID, kerr.GroupIDNotFound, kerr.TransactionalIDNotFound):
		return http.StatusNotFound
	case is(change.ErrNoOffsets):
		return http.StatusNotFound
	case is(kerr.NonEmptyGroup, kerr.GroupSubscribedToTopic):
		return http.StatusConflict
	case is(kerr.UnknownServerError):
		return http.StatusInternalServerError
	case is(context.DeadlineExceeded, kgo.ErrRecordTimeout):
		return http.StatusGatewayTimeout
	case answered && code.Retriable, unreachable, partial, dropped, is(kgo.ErrClientClosed, kgo.ErrRecordRetries):
		return http.StatusBadGateway
	case is(io.EOF, io.ErrClosedPipe) && !chosen: // An input can end too early, too.
		return http.StatusBadGateway
	}
	return http.StatusBadRequest
}
