package upgrade

import (
	"context"
	"fmt"
	"os"
	"path/filepath"

	"github.com/twmb/franz-go/pkg/kadm"
)

const (
	linkName    = "main"
	mirrorTopic = "mirrored"       // a numbered topic of the link's source
	mirrorGroup = "mirror-readers" // has read it up to the middle of the last step
)

func mirrorGroupOffset(step int) int64 { return numberedEnd(step) - numberedPerStep/2 }

// nameSource writes the link's file.
func (f *features) nameSource() {
	f.c.t.Helper()
	dir := filepath.Join(f.dir, linksDir)
	if err := os.MkdirAll(dir, 0o755); err != nil {
		f.c.t.Fatal(err)
	}
	properties := "bootstrap.servers=" + f.source.Nodes[0].Kafka + "\n"
	if err := os.WriteFile(filepath.Join(dir, linkName+".properties"), []byte(properties), 0o600); err != nil {
		f.c.t.Fatal(err)
	}
}

func (f *features) createLink() {
	f.c.t.Helper()
	f.source.create(mirrorTopic, numberedPartitions)
	f.c.chronik("", "link", "create", linkName, "--topics", mirrorTopic, "--groups", mirrorGroup, "--execute")
}

// writeSource writes the records and the group's offsets of the present step to the link's source.
func (f *features) writeSource() {
	f.c.t.Helper()
	f.source.writeNumbered(mirrorTopic, f.Steps)
	var offsets kadm.Offsets
	for part := range int32(numberedPartitions) {
		offsets.AddOffset(mirrorTopic, part, mirrorGroupOffset(f.Steps), -1)
	}
	f.source.eventually("committing at the source", func(ctx context.Context) error {
		return f.source.admin.CommitAllOffsets(ctx, mirrorGroup, offsets)
	})
}

// checkMirrorGroup waits until the link has copied the group's offsets of the present step.
func (f *features) checkMirrorGroup() {
	c := f.c
	c.t.Helper()
	c.eventually(c.versions()+": the link copies the offsets of "+mirrorGroup, func(ctx context.Context) error {
		offsets, err := c.admin.FetchOffsets(ctx, mirrorGroup)
		if err != nil {
			return err
		}
		for part := range int32(numberedPartitions) {
			if o, _ := offsets.Lookup(mirrorTopic, part); o.At != mirrorGroupOffset(f.Steps) {
				return fmt.Errorf("partition %d has %d, want %d", part, o.At, mirrorGroupOffset(f.Steps))
			}
		}
		return nil
	})
}
