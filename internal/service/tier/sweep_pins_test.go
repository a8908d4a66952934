package tier

import (
	"slices"
	"testing"
	"time"
	"uuid"

	"github.com/chronik-go/chronik/internal/storage/objformat"
)

func backupAt(ms int64, name string, state objformat.State) objformat.Backup {
	return objformat.Backup{Name: name, Began: time.UnixMilli(ms), State: state}
}

func pinOf(b objformat.Backup) string { return b.ID() + ".1a" }

func TestAPinStaysWhileItsBackupExists(t *testing.T) {
	// In a listing "a-b" comes before "a", because a dash is below the dot that ends an id.
	backups := []objformat.Backup{
		backupAt(1, "a-b", objformat.Done), backupAt(1, "a", objformat.Begun), backupAt(2, "c", objformat.Failed),
	}
	for pin, want := range map[string]bool{
		pinOf(backups[0]):                        true,
		pinOf(backups[1]):                        true,
		pinOf(backups[2]):                        true,
		pinOf(backupAt(1, "c", objformat.Done)):  false,
		pinOf(backupAt(1, "a-", objformat.Done)): false,
	} {
		if got := pinIsNeeded(pin, backups); got != want {
			t.Errorf("%s: %v, want %v", pin, got, want)
		}
	}
}

func TestOnlyACompleteBackupCanMissItsPin(t *testing.T) {
	done := []objformat.Backup{backupAt(1, "a", objformat.Done)}
	begun := []objformat.Backup{backupAt(1, "a", objformat.Begun)}
	for name, c := range map[string]struct {
		before []objformat.Backup
		pins   []string
		after  []objformat.Backup
		want   []objformat.Backup
	}{
		"it has its pin":             {done, []string{pinOf(done[0])}, done, nil},
		"it has no pin":              {done, nil, done, done},
		"only a longer name has one": {done, []string{pinOf(backupAt(1, "ab", objformat.Done))}, done, done},
		"it was completed meanwhile": {begun, nil, done, nil},
		"it was deleted meanwhile":   {done, nil, nil, nil},
	} {
		if got := backupsWithoutPin(c.before, c.pins, c.after); !slices.Equal(got, c.want) {
			t.Errorf("%s: %v, want %v", name, got, c.want)
		}
	}
}

func TestAnEmptyPartitionNeedsNoPin(t *testing.T) {
	topic := objformat.Topic{ID: uuid.UUID{1}, Partitions: []objformat.Pin{{Name: "p"}, {Term: 1}, {Name: "p"}}}
	set := foldersWithPins(objformat.Manifest{Topics: []objformat.Topic{topic}})
	for partition, want := range []bool{true, false, true, false} {
		if got := set.has(objformat.FolderOf(topic.ID, int32(partition))); got != want {
			t.Errorf("partition %d: %v, want %v", partition, got, want)
		}
	}
}
