package console

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/admin/client"
)

func TestAStatusTellsAFaultFromAMistake(t *testing.T) {
	for _, c := range []struct {
		err  error
		want int
	}{
		{errors.New("that is no number"), http.StatusBadRequest},
		{client.Refusal(kerr.InvalidConfig, "too low"), http.StatusBadRequest},
		{kerr.PolicyViolation, http.StatusBadRequest},
		{kerr.TopicAuthorizationFailed, http.StatusForbidden},
		{kerr.UnknownTopicOrPartition, http.StatusNotFound},
		{kerr.TransactionalIDNotFound, http.StatusNotFound},
		{kerr.NonEmptyGroup, http.StatusConflict},
		{kerr.UnknownServerError, http.StatusInternalServerError},
		{kerr.CoordinatorNotAvailable, http.StatusBadGateway},
		{kerr.LeaderNotAvailable, http.StatusBadGateway},
		{&net.OpError{Op: "dial", Err: io.EOF}, http.StatusBadGateway},
		{&kadm.ShardErrors{Errs: []kadm.ShardError{{Err: errors.New("no answer")}}}, http.StatusBadGateway},
		{client.ErrUnread, http.StatusServiceUnavailable},
		{errClosed, http.StatusServiceUnavailable},
		{context.DeadlineExceeded, http.StatusGatewayTimeout},
		{kgo.ErrRecordTimeout, http.StatusGatewayTimeout},
	} {
		for _, err := range []error{c.err, fmt.Errorf("orders: %w", c.err), badRequest("the position: %w", c.err)} {
			if got := statusOf(err); got != c.want {
				t.Errorf("%v has the status %d, want %d", err, got, c.want)
			}
		}
	}
}
