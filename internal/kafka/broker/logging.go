package broker

import (
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronik-go/chronik/internal/kafka/request"
)

// refusedTransactionalID logs why a transactional producer got no producer id, unless the error is
// retriable. Authorization failures go to the audit log instead.
func (b *Broker) refusedTransactionalID(rc *request.Context, id string, err error) {
	if k := request.ErrorOf(err); k.Retriable || k == kerr.TransactionalIDAuthorizationFailed {
		return
	}
	b.env.WarnRateLimited("a transactional id is refused", "id", request.ShortName(id), "client", request.ShortName(rc.Client()), "host", rc.Host(), "error", err)
}
