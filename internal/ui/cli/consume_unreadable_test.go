package cli

import (
	"encoding/binary"
	"hash/crc32"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/storage/record"
)

// The first release accepted batches without reading their records. The client passes over records
// that it can't parse, or asks for them again and again if nothing follows.
func TestConsumeFailsAtRecordsThatCannotBeRead(t *testing.T) {
	const length, offsetDelta = 0, 3 // positions in a small record
	cases := []struct {
		topic   string
		batches []string
		at      int
		becomes byte
	}{
		{"middle", []string{"a", "b", "c"}, length, 0x7e},
		{"last", []string{"a", "b"}, length, 0x7e},
		{"beyond", []string{"a", "b", "c"}, offsetDelta, 0x7e},
		{"before", []string{"a", "b", "c"}, offsetDelta, 0x01},
	}
	dir := filepath.Join(t.TempDir(), "data")
	n := openLeft(t, dir)
	for _, c := range cases {
		must(t, "", "topic", "create", c.topic, "-p", "1")
		for _, value := range c.batches {
			must(t, value, "produce", c.topic)
		}
	}
	closeLeft(t, n)
	for _, c := range cases {
		changeSecondBatch(t, filepath.Join(dir, "topics", c.topic), c.at, c.becomes)
	}
	defer closeLeft(t, openLeft(t, dir))
	for _, c := range cases {
		code, out, errs := chronik(t, "", "consume", c.topic, "--until-end")
		if code != 1 || out != "a\n" || !strings.Contains(errs, "--partition 0 --from 2") {
			t.Errorf("%s: code %d, printed %q, %s", c.topic, code, out, errs)
		}
	}
	if out := must(t, "", "consume", "middle", "--until-end", "--partition", "0", "--from", "2"); out != "c\n" {
		t.Errorf("behind the batch: %q", out)
	}
}

// changeSecondBatch changes a byte of the records in a topic's second batch. It changes the
// base sequence too, so that the CRC and the seal stay right.
func changeSecondBatch(t *testing.T, topicDir string, at int, becomes byte) {
	t.Helper()
	files, _ := filepath.Glob(filepath.Join(topicDir, "*", "*", "*.log"))
	if len(files) != 1 {
		t.Fatalf("segments: %v", files)
	}
	b, err := os.ReadFile(files[0])
	if err != nil {
		t.Fatal(err)
	}
	const sequence = 53 // a position in a batch
	err = record.Each(b, func(h record.Header, batch []byte) error {
		if h.BaseOffset == 1 {
			x := uint32(batch[record.BatchOverhead+at] ^ becomes)
			for range 8 * (record.BatchOverhead + at - sequence) { // the CRC's register, backwards
				x = (x^x>>31*crc32.Castagnoli)<<1 | x>>31
			}
			batch[record.BatchOverhead+at] = becomes
			binary.LittleEndian.PutUint32(batch[sequence:], binary.LittleEndian.Uint32(batch[sequence:])^x)
		}
		return nil
	})
	if err == nil {
		err = os.WriteFile(files[0], b, 0o644)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// The records before an unreadable batch arrive in the same response as the client's error.
func TestConsumePrintsTheRecordsBeforeAnUnreadableBatch(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	n := openLeft(t, dir)
	must(t, "", "topic", "create", "old", "-p", "1")
	for _, value := range []string{"a", "b", "c"} {
		must(t, value, "produce", "old")
	}
	closeLeft(t, n)
	changeSecondBatch(t, filepath.Join(dir, "topics", "old"), 0, 0x7e)
	defer closeLeft(t, openLeft(t, dir))

	if code, out, errs := chronik(t, "", "consume", "old", "--from", "start", "-n", "1"); code != 0 || out != "a\n" {
		t.Errorf("code %d, printed %q, %s", code, out, errs)
	}
	if code, out, errs := chronik(t, "", "consume", "old", "--from", "start"); code != 1 || out != "a\n" || !strings.Contains(errs, "--from 2") {
		t.Errorf("without an end: code %d, printed %q, %s", code, out, errs)
	}
}
