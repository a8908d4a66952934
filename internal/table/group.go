package table

import (
	"cmp"
	"context"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/table/iceberg"
)

// groupTimeout bounds the time for which an update of the group holds up the writer.
const groupTimeout = 5 * time.Second

const (
	// GroupPrefixProperty is the table property with the text that precedes the table's name in its consumer group's name.
	GroupPrefixProperty = "chronik.group-prefix"
	// DefaultGroupPrefix applies if that property is missing or empty.
	DefaultGroupPrefix = adminapi.TableGroupPrefix
)

// groupSuffixProperty is the table property with the text that follows the table's name in its group's name. A writer
// sets it if a table of the same name in another catalog has the group.
const groupSuffixProperty = "chronik.group-suffix"

// groupOf returns the consumer group that shows a table's lag.
func groupOf(table iceberg.Name, properties map[string]string) string {
	return cmp.Or(properties[GroupPrefixProperty], DefaultGroupPrefix) + table.String() + properties[groupSuffixProperty]
}

// ownerFormat is the form of an owner in the metadata of a group's offsets.
const ownerFormat = "table %s in catalog %s"

// owner says whose lag a group's offsets show.
type owner struct {
	table string // its UUID
	// catalog is a hash of the address, because others may read it, and an address may contain a secret.
	catalog string
}

func (w *writer) owner() owner {
	sum := sha256.Sum256([]byte(w.Catalog.Address()))
	return owner{table: w.base.UUID, catalog: hex.EncodeToString(sum[:4])}
}

// excludes reports whether an offset's metadata names another owner. A table keeps its group if it is created again, or
// if its catalog gets another address. Offsets without an owner, as after a reset, are free.
func (o owner) excludes(metadata string) bool {
	var other owner
	_, err := fmt.Sscanf(metadata, ownerFormat, &other.table, &other.catalog)
	return err == nil && other.table != o.table && other.catalog != o.catalog
}

// chooseGroup returns the table's group. If that shows another table's lag, it first gives the table a group of its own.
// Two tables may both find the group free, and then one of them moves at its next commit.
func (w *writer) chooseGroup(ctx context.Context) (string, error) {
	group := groupOf(w.Table, w.base.Properties)
	if w.base.Properties[groupSuffixProperty] != "" {
		return group, nil
	}

	offsets, err := w.Topic.Cluster.Admin.FetchOffsets(ctx, group)
	if err != nil && !errors.Is(err, kerr.GroupIDNotFound) {
		return group, err
	}
	us := w.owner()
	taken := false
	for _, offset := range offsets[w.Topic.Name] {
		taken = taken || us.excludes(offset.Metadata)
	}
	if !taken {
		return group, nil
	}

	// The writer adopts this version with its next commit, like any other engine's change.
	t, err := w.base.WithProperties(ctx, map[string]string{groupSuffixProperty: "-" + us.catalog})
	if err != nil {
		return group, err
	}
	own := groupOf(w.Table, t.Properties)
	w.Observer.Note(fmt.Sprintf("the group %s shows the lag of a table in another catalog, so this table uses %s", group, own))
	return own, nil
}

// commitToGroup copies the table's position to its consumer group, for lag metrics and alerts. No writer continues
// from it, so a failure is only reported.
func (w *writer) commitToGroup(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, groupTimeout)
	defer cancel()

	us := w.owner()
	mark := fmt.Sprintf(ownerFormat, us.table, us.catalog)
	var offsets kadm.Offsets
	for i, offset := range w.base.checkpoint.Offsets {
		offsets.Add(kadm.Offset{Topic: w.Topic.Name, Partition: int32(i), At: offset, LeaderEpoch: -1, Metadata: mark})
	}

	group, err := w.chooseGroup(ctx)
	if err == nil {
		err = w.Topic.Cluster.Admin.CommitAllOffsets(ctx, group, offsets)
	}
	if errors.Is(err, kerr.GroupAuthorizationFailed) {
		err = fmt.Errorf("the user may not use it (GROUP_AUTHORIZATION_FAILED): allow it with chronik acl allow USER read --group %s", group)
	}
	if err != nil && !w.groupFailed {
		w.Observer.Note(fmt.Sprintf("the group %s does not show the table's lag: %v", group, err))
	}
	w.groupFailed = err != nil
}
