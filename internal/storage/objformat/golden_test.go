package objformat

import (
	"context"
	"fmt"
	"os"
	"strings"
	"testing"
	"time"
	"uuid"

	"github.com/chronik-go/chronik/internal/storage/objstore"
	"github.com/chronik-go/chronik/internal/storage/segment/manifest"
)

// printed is a store that prints the key and the bytes of each object that it is given.
type printed struct {
	objstore.Store
	to *strings.Builder
}

func (p printed) Put(_ context.Context, key string, data []byte) error {
	fmt.Fprintf(p.to, "== %s\n%s", key, data)
	return nil
}

// requireGolden compares text with a file in testdata. Released versions read and write what these
// files show, so a file may gain cases, and none of its cases may change.
func requireGolden(t *testing.T, name, got string) {
	t.Helper()
	want, err := os.ReadFile("testdata/" + name)
	if err != nil {
		t.Fatal(err)
	}
	if got != string(want) {
		t.Errorf("got\n%s\nand released versions use\n%s", got, want)
	}
}

func TestDocumentsKeepTheirKeysAndBytes(t *testing.T) {
	id := uuid.MustParse("00112233-4455-6677-8899-aabbccddeeff")
	at := time.UnixMilli(1_700_000_000_123).UTC()
	owner := Owner{Epoch: 2, Cluster: "c"}
	backup := Backup{Name: "b", Began: at, Bytes: 9}
	folder := FolderOf(id, 3)
	object := Object{From: 1, To: 9, Version: 26, Nonce: 27, Bytes: 5, Sum: 6, Newest: 7, Aged: 8, TailBytes: 9, TailCRC: 10}
	list := List{
		Version: 26, Mode: Tiered, Start: 2, End: 9, Dropped: 1, Holes: 3, Cleaned: 4, Uploaded: 5, Hold: 6,
		Objects: []Object{object}, Epochs: manifest.Epochs{{Epoch: 7, Start: 2}},
	}
	saved := Saved{List: list, Term: 7, Shares: []byte("shares")}
	pin := saved.Pin(PinName(backup.ID(), list.Version))
	topic := Topic{Name: "t", ID: id, Configs: map[string]string{"k": "v"}, Replication: 3, Partitions: []Pin{{}, pin}}

	var got strings.Builder
	for _, d := range []struct {
		key      string
		document any
	}{
		{owner.Key(), owner},
		{Owners + owner.Runs(id), nil},
		{Owners + owner.Copied(), 1},
		{Images + Numbered(owner.FirstVersion()), Manifest{}},
		{backup.Key(Begun), nil},
		{backup.Key(Failed), "why"},
		{backup.Key(Kept), nil},
		{backup.Key(Done), Manifest{Image: []byte("image"), Topics: []Topic{topic}}},
		{DeletedTopics + id.String(), Deleted{Topic: topic, At: at}},
		{folder.Key(Lists + Numbered(list.Version)), Saved{}},
		{folder.Key(pin.Name), saved},
	} {
		if err := Put(t.Context(), printed{to: &got}, d.key, d.document); err != nil {
			t.Fatal(err)
		}
	}
	fmt.Fprintln(&got, "==", folder.Key(object.Name()))
	fmt.Fprintln(&got, "==", folder.Key(summary(list.Objects).Name()))
	requireGolden(t, "documents.golden", got.String())
}
