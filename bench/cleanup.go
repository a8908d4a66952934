package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kerr"
)

// cleanUpWithin bounds cleanUp.
const cleanUpWithin = time.Minute

// cleanUp deletes a workload's topics and their groups from a cluster that outlives the benchmark. It
// does so even if ctx has ended.
func (b *bench) cleanUp(ctx context.Context) error {
	if len(b.created) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanUpWithin)
	defer cancel()
	return errors.Join(b.removeGroups(ctx), b.removeTopics(ctx))
}

// removeGroups deletes the groups that are named after the workload's topics. It leaves those whose
// members have yet to time out.
func (b *bench) removeGroups(ctx context.Context) error {
	cl, err := b.connect()
	if err != nil {
		return err
	}
	defer cl.Close()
	admin := kadm.NewClient(cl)
	empty, err := admin.ListGroups(ctx, "Empty")
	if err != nil {
		return fmt.Errorf("listing groups: %w", err)
	}
	for _, group := range empty.Groups() {
		if !slices.ContainsFunc(b.created, func(topic string) bool { return strings.Contains(group, topic) }) {
			continue
		}
		deleted, err := admin.DeleteGroup(ctx, group)
		if err := cmp.Or(err, deleted.Err); err != nil && !errors.Is(err, kerr.GroupIDNotFound) {
			return fmt.Errorf("deleting group %s: %w", group, err)
		}
	}
	return nil
}
