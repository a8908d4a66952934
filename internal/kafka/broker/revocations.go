package broker

import (
	"context"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/audit"
	"github.com/chronik-go/chronik/internal/auth/certs"
	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/cluster/controller"
	"github.com/chronik-go/chronik/internal/kafka/request"
)

// Revocations changes and describes the revoked certificates (adminapi.RevocationsTag).
type Revocations interface {
	// Change is controller.Controller.ChangeRevocation.
	Change(ctx context.Context, change controller.RevocationChange, validateOnly bool) error
	// Effect says whom a revocation concerns.
	Effect(certs.Revocation) adminapi.RevocationResult
	// OfFiles returns the revocations that only this node's files have told it.
	OfFiles() certs.RevocationList
}

// describeRevocations lists the revoked certificates, if the request has the tag.
func (b *Broker) describeRevocations(rc *request.Context, from, to *kmsg.Tags) {
	asked := adminapi.Has(from, adminapi.RevocationsTag) && b.cfg.Revocations != nil
	if asked && b.guard.Sees(rc.Subject, auth.Describe, auth.Cluster, auth.ClusterName) {
		all := adminapi.Revocations{Cluster: b.image().Revocations, File: b.cfg.Revocations.OfFiles()}
		adminapi.Put(to, adminapi.RevocationsTag, all)
	}
}

// executeRevocationCommand executes the command in the tags of a request, if there is one.
func (b *Broker) executeRevocationCommand(ctx context.Context, rc *request.Context, from, to *kmsg.Tags, validateOnly bool) {
	if !adminapi.Has(from, adminapi.RevocationsTag) || b.cfg.Revocations == nil {
		return
	}

	result, err := b.changeRevocation(ctx, rc, from, validateOnly)
	if err != nil {
		result = adminapi.RevocationResult{Code: request.CodeOf(err), Error: *request.MessageOf(err)}
	}
	adminapi.Put(to, adminapi.RevocationsTag, result)
}

func (b *Broker) changeRevocation(ctx context.Context, rc *request.Context, from *kmsg.Tags, validateOnly bool) (adminapi.RevocationResult, error) {
	// Any certificate may be that of a super user, or that of a node, which gives full access too.
	err := b.authorizer.mayAsSuperUser(rc, auth.Alter, "Only a super user may revoke certificates, or undo that.")
	if err != nil {
		return adminapi.RevocationResult{}, err
	}

	change, err := b.parseRevocation(from)
	if err != nil {
		return adminapi.RevocationResult{}, err
	}

	ctx, cancel := clock.WithTimeout(ctx, b.env.Clock, b.env.RequestTimeout)
	defer cancel()
	effect := b.cfg.Revocations.Effect(change.Revocation)
	if validateOnly {
		return effect, b.cfg.Revocations.Change(ctx, change, true)
	}

	event := audit.CertificatesRevoked
	if change.Undo {
		event = audit.RevocationUndone
	}
	fields := []any{"subject", change.Revocation.Subject, "issued_before", change.Revocation.IssuedBefore.Format(time.RFC3339)}
	log := b.changesOf(rc, fields...)
	defer log.end()
	log.announce()

	err = b.cfg.Revocations.Change(ctx, change, false)
	log.result(err, event, fields...)
	if err != nil {
		return effect, err
	}

	b.propagation.awaitPermissions(ctx, b.image().Index)

	// The second must be over, so that a certificate which is issued next is valid.
	rest := change.Revocation.IssuedBefore.Sub(clock.Likely(b.env.Clock))
	_ = clock.Sleep(ctx, b.env.Clock, min(rest, time.Second)) // The change is made even if ctx ends.
	return effect, nil
}

// parseRevocation reads the command in the tags of a request, and gives it its time.
func (b *Broker) parseRevocation(from *kmsg.Tags) (controller.RevocationChange, error) {
	const clockTolerance = time.Minute

	cmd, err := adminapi.Get[adminapi.RevocationCommand](from, adminapi.RevocationsTag)
	if err == nil {
		err = certs.CheckSubject(cmd.Revocation.Subject)
	}
	if err != nil {
		return controller.RevocationChange{}, request.Coded(kerr.InvalidRequest, err.Error())
	}

	now := clock.Likely(b.env.Clock)
	before := cmd.Revocation.IssuedBefore
	if before.IsZero() {
		before = now.Add(time.Second)
	}
	if !cmd.Undo && before.Sub(now) > clockTolerance {
		return controller.RevocationChange{}, request.Coded(kerr.InvalidRequest,
			"the time is in the future, so that new certificates would be revoked too")
	}

	cmd.Revocation.IssuedBefore = certs.WithinRange(before)
	return controller.RevocationChange(cmd), nil
}
