package broker

import (
	"context"
	"maps"
	"slices"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth/audit"
	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/kafka/request"
)

// Diagnostics returns a file of any node for a debug bundle. It checks no permission.
type Diagnostics func(ctx context.Context, node int32, q adminapi.DiagnosticsQuery) ([]byte, error)

// describeDiagnostics answers the query in the tags of a request, if there is one.
func (b *Broker) describeDiagnostics(ctx context.Context, rc *request.Context, from, to *kmsg.Tags) {
	q, err := adminapi.Get[adminapi.DiagnosticsQuery](from, adminapi.DiagnosticsTag)
	if err != nil || b.cfg.Diagnostics == nil {
		return
	}
	if err := b.authorizer.mayDiagnose(rc); err != nil {
		adminapi.Put(to, adminapi.DiagnosticsTag, adminapi.Diagnostics{Error: *request.MessageOf(err), Denied: true})
		return
	}
	result := adminapi.Diagnostics{Nodes: slices.Sorted(maps.Keys(b.image().Nodes))}
	if q.File != "" {
		ctx, cancel := clock.WithTimeout(ctx, b.env.Clock, b.env.RequestTimeout+adminapi.MaxCPUProfile)
		defer cancel()
		if result.Content, err = b.cfg.Diagnostics(ctx, q.Node, q); err != nil {
			result.Error = err.Error()
		} else {
			b.changesOf(rc).Info(audit.FileCollected, "node", q.Node, "file", q.File)
		}
	}
	adminapi.Put(to, adminapi.DiagnosticsTag, result)
}
