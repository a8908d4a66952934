package broker

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/storage/objformat"
)

// Backups answers the requests of Chronik's own tools about the bucket (objformat.Tag).
type Backups interface {
	Status(ctx context.Context, q objformat.Query) objformat.Status
	Execute(ctx context.Context, o objformat.Command) error
}

// describeBucket adds the bucket's status to the tags of an answer, if there is a bucket.
func describeBucket(b *Broker, ctx context.Context, rc *RequestContext, query []byte, to *kmsg.Tags) {
	if b.cfg.Backups != nil && b.sees(rc, auth.Describe, auth.Cluster, auth.ClusterName) {
		var q objformat.Query
		_ = json.Unmarshal(query, &q)                           // without a query, all is described
		status, _ := json.Marshal(b.cfg.Backups.Status(ctx, q)) // texts and numbers can't fail
		to.Set(objformat.Tag, status)
	}
}

// carryOrder carries out the order in the tags of a request, if there is one. It needs ALTER on the
// cluster.
func carryOrder(b *Broker, ctx context.Context, rc *RequestContext, from, to *kmsg.Tags) {
	from.Each(func(tag uint32, text []byte) {
		if tag != objformat.Tag {
			return
		}
		var o objformat.Command
		err := cmp.Or(b.mayCluster(rc, auth.Alter), json.Unmarshal(text, &o))
		if err == nil && b.cfg.Backups == nil {
			err = errors.New("the cluster has no bucket: start all nodes with --remote-url")
		}
		if err == nil {
			ctx, cancel := b.adminContext(ctx, 0)
			defer cancel()
			err = b.cfg.Backups.Execute(ctx, o)
		}
		var result objformat.Result
		if log := (changeLog{b: b, rc: rc}); err != nil {
			result.Error = err.Error()
		} else {
			log.Info("an order about backups was carried out", "order", fmt.Sprintf("%+.250v", o))
		}
		text, _ = json.Marshal(result) // a text can't fail
		to.Set(tag, text)
	})
}
