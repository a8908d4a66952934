package broker

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/audit"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/kafka/request"
)

// Backups answers the requests of Chronik's own tools about object storage (adminapi.BucketTag).
type Backups interface {
	Status(ctx context.Context, q adminapi.BucketQuery) adminapi.BucketStatus
	Execute(ctx context.Context, cmd adminapi.BucketCommand) error
	// PreviewRestore returns what retention would delete of a restored topic. It changes nothing.
	PreviewRestore(ctx context.Context, cmd adminapi.BucketCommand) ([]adminapi.Expiry, error)
}

// describeBucket answers the query in the tags of a request, if there is one and object storage is
// configured.
func (b *Broker) describeBucket(ctx context.Context, rc *request.Context, from, to *kmsg.Tags) {
	if !adminapi.Has(from, adminapi.BucketTag) || b.cfg.Backups == nil || !b.guard.Sees(rc.Subject, auth.Describe, auth.Cluster, auth.ClusterName) {
		return
	}
	q, _ := adminapi.Get[adminapi.BucketQuery](from, adminapi.BucketTag) // An empty field asks for everything.
	adminapi.Put(to, adminapi.BucketTag, b.cfg.Backups.Status(ctx, q))
}

// executeBucketCommand executes the command in the tags of a request, if there is one. It needs
// ALTER on the cluster.
func (b *Broker) executeBucketCommand(ctx context.Context, rc *request.Context, from, to *kmsg.Tags) {
	cmd, err := adminapi.Get[adminapi.BucketCommand](from, adminapi.BucketTag)
	if errors.Is(err, adminapi.ErrAbsent) {
		return
	}
	err = cmp.Or(b.authorizer.mayCluster(rc, auth.Alter), err)
	if err == nil && b.cfg.Backups == nil {
		err = errors.New("the cluster has no bucket: start all nodes with --remote-url")
	}
	if err == nil {
		err = b.runBucketCommand(ctx, rc, cmd)
	}
	var result adminapi.BucketResult
	if err != nil {
		result.Error = err.Error()
	}
	adminapi.Put(to, adminapi.BucketTag, result)
}

// runBucketCommand executes an authorized command.
func (b *Broker) runBucketCommand(ctx context.Context, rc *request.Context, cmd adminapi.BucketCommand) error {
	log := b.changesOf(rc, "order", fmt.Sprintf("%+.250v", cmd))
	defer log.end()
	log.announce()

	ctx, cancel := b.adminContext(ctx, 0)
	defer cancel()
	if err := b.cfg.Backups.Execute(ctx, cmd); err != nil {
		log.commandFailure(err)
		return err
	}
	log.Info(audit.BackupCommand, log.subject...)
	return nil
}

// previewRestore handles a restore command in the tagged fields of a ValidateOnly request: it reports what retention
// would delete from the restored topic. It needs ALTER on the cluster, like the restore itself.
func (b *Broker) previewRestore(ctx context.Context, rc *request.Context, from, to *kmsg.Tags) {
	cmd, err := adminapi.Get[adminapi.BucketCommand](from, adminapi.BucketTag)
	if err != nil || cmd.Restore == "" || b.cfg.Backups == nil {
		return
	}
	var result adminapi.BucketResult
	err = b.authorizer.mayCluster(rc, auth.Alter)
	if err == nil {
		ctx, cancel := b.adminContext(ctx, 0)
		defer cancel()
		result.Expiring, err = b.cfg.Backups.PreviewRestore(ctx, cmd)
	}
	if err != nil {
		result.Error = err.Error()
	}
	adminapi.Put(to, adminapi.BucketTag, result)
}
