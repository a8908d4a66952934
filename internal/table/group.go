package table

import (
	"cmp"
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronik-go/chronik/internal/table/iceberg"
)

// groupTimeout bounds the time for which an offset commit holds up the writer.
const groupTimeout = 5 * time.Second

const (
	// GroupPrefixProperty is the table property with the text that precedes the table's name in its consumer group's name.
	GroupPrefixProperty = "chronik.group-prefix"
	// DefaultGroupPrefix applies if that property is missing or empty.
	DefaultGroupPrefix = "table-"
)

// groupOf returns the consumer group that shows a table's lag.
func groupOf(table iceberg.Name, properties map[string]string) string {
	return cmp.Or(properties[GroupPrefixProperty], DefaultGroupPrefix) + table.String()
}

// catalogMark is the metadata of the group's offsets. It is a hash, because others may read it, and an address may
// contain a secret.
func (w *writer) catalogMark() string {
	sum := sha256.Sum256([]byte(w.Catalog.Address()))
	return fmt.Sprintf("catalog %x", sum[:8])
}

// checkGroupIsFree keeps a new table from overwriting the offsets that show another table's lag. The offsets of a table
// that was dropped from the same catalog do not count.
func (w *writer) checkGroupIsFree(ctx context.Context) error {
	group := groupOf(w.Table, w.Setup.Properties)
	offsets, err := w.Topic.Cluster.Admin.FetchOffsets(ctx, group)
	switch {
	case errors.Is(err, kerr.GroupAuthorizationFailed), errors.Is(err, kerr.GroupIDNotFound):
		return nil // The writer can't overwrite anything.
	case err != nil:
		return ClusterError(w.Topic.Name, err)
	}

	for _, offset := range offsets[w.Topic.Name] {
		if offset.Metadata != w.catalogMark() {
			return fmt.Errorf("the group %s shows the lag of a table in another catalog, which this table would hide\n"+
				"give this one its own --group-prefix, or, if the other is gone, run: chronik group delete %[1]s --execute", group)
		}
	}
	return nil
}

// commitToGroup copies the table's position to its consumer group, for lag metrics and alerts. No writer continues
// from it, so a failure is only reported.
func (w *writer) commitToGroup(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, groupTimeout)
	defer cancel()
	mark := w.catalogMark()
	var offsets kadm.Offsets
	for i, offset := range w.base.checkpoint.Offsets {
		offsets.Add(kadm.Offset{Topic: w.Topic.Name, Partition: int32(i), At: offset, LeaderEpoch: -1, Metadata: mark})
	}
	group := groupOf(w.Table, w.base.Properties)
	err := w.Topic.Cluster.Admin.CommitAllOffsets(ctx, group, offsets)
	if errors.Is(err, kerr.GroupAuthorizationFailed) {
		err = fmt.Errorf("the user may not use it (GROUP_AUTHORIZATION_FAILED): allow it with chronik acl allow USER read --group %s", group)
	}
	if err != nil && !w.groupFailed {
		w.Observer.Note(fmt.Sprintf("the group %s does not show the table's lag: %v", group, err))
	}
	w.groupFailed = err != nil
}
