package table

import (
	"cmp"
	"context"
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

// commitToGroup copies the table's position to its consumer group, for lag metrics and alerts. No writer reads it, so a
// failure is only reported.
func (w *writer) commitToGroup(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, groupTimeout)
	defer cancel()
	var offsets kadm.Offsets
	for i, offset := range w.base.checkpoint.Offsets {
		offsets.AddOffset(w.Topic.Name, int32(i), offset, -1)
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
