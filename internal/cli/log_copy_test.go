package cli

import (
	"bytes"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/controller/bootstrap"
	"github.com/chronik-go/chronik/internal/vfs"
	"github.com/chronik-go/chronik/internal/wal"
)

// The log commands must see the directories of a copy as the server sees them.
func TestLogCommandsSeeACopyAsTheServerDoes(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	n := openLeft(t, dir)
	must(t, "", "topic", "create", "t", "-p", "2")
	must(t, "first\n", "produce", "t", "-p", "1")
	closeLeft(t, n)
	topic := filepath.Join(dir, "topics", "t")
	parts, _ := filepath.Glob(filepath.Join(topic, "*"))
	if len(parts) != 2 {
		t.Fatalf("partitions: %v", parts)
	}
	empty, full := parts[0], parts[1]
	check := func(t *testing.T, errs ...error) {
		t.Helper()
		if err := errors.Join(errs...); err != nil {
			t.Fatal(err)
		}
	}
	expect := func(t *testing.T, wantCode int, want string, args ...string) {
		t.Helper()
		code, out, errs := chronik(t, "", append([]string{"log"}, args...)...)
		if code != wantCode || !strings.Contains(out+errs, want) {
			t.Errorf("%v: code %d, want %d and %q\n%s%s", args, code, wantCode, want, out, errs)
		}
	}
	// link puts a symbolic link in the place of a directory, and returns the link's target.
	link := func(t *testing.T, name string) string {
		aside := filepath.Join(t.TempDir(), "aside")
		check(t, os.Rename(name, aside), os.Symlink(aside, name))
		t.Cleanup(func() { check(t, os.Remove(name), os.Rename(aside, name)) })
		return aside
	}

	t.Run("a directory that is named like a leftover keeps the partition from opening", func(t *testing.T) {
		stray := filepath.Join(full, "0000000000000000", "recovery-point.tmp")
		check(t, os.MkdirAll(filepath.Join(stray, "x"), 0o750))
		defer os.RemoveAll(stray)
		expect(t, 1, "recovery-point.tmp does not belong", "verify", dir)
	})
	t.Run("an empty partition does not end the dump", func(t *testing.T) {
		expect(t, 0, `"first"`, "dump", topic)
	})
	t.Run("links are followed", func(t *testing.T) {
		link(t, filepath.Join(full, "0000000000000000"))
		link(t, full)
		link(t, topic)
		expect(t, 0, "t-1: 1 segments", "verify", dir)
		expect(t, 0, `"first"`, "dump", topic)
	})
	t.Run("a topic's name looks like that of other files", func(t *testing.T) {
		for _, name := range []string{"0123456789abcdef", "app.log", "app.wal"} {
			topics := t.TempDir()
			check(t, os.Symlink(topic, filepath.Join(topics, name)))
			expect(t, 0, `"first"`, "dump", filepath.Join(topics, name))
			expect(t, 0, `"first"`, "dump", topics)
		}
	})
	t.Run("a link without its target", func(t *testing.T) {
		target := link(t, empty)
		check(t, os.Rename(target, target+"2"))
		defer os.Rename(target+"2", target)
		expect(t, 1, empty, "verify", dir)
		expect(t, 1, empty, "dump", topic)
	})
	t.Run("a partition that can't be listed", func(t *testing.T) {
		if os.Geteuid() == 0 {
			t.Skip("root reads every directory")
		}
		check(t, os.Chmod(empty, 0))
		defer os.Chmod(empty, 0o750)
		expect(t, 1, "permission denied", "verify", dir)
	})
	t.Run("the dump names lost records", func(t *testing.T) {
		file := filepath.Join(full, "0000000000000000", "00000000000000000000.log")
		aside := filepath.Join(t.TempDir(), "aside")
		check(t, os.Rename(file, aside))
		defer os.Rename(aside, file)
		expect(t, 0, "DAMAGED", "dump", full)
		check(t, os.WriteFile(file, nil, 0o600))
		expect(t, 0, "DAMAGED", "dump", full)
	})
	t.Run("the dump names a lost end behind other damage", func(t *testing.T) {
		n := openLeft(t, dir)
		for range 2 {
			must(t, "later\n", "produce", "t", "-p", "1")
		}
		closeLeft(t, n)
		file := filepath.Join(full, "0000000000000000", "00000000000000000000.log")
		whole, err := os.ReadFile(file)
		check(t, err)
		defer os.WriteFile(file, whole, 0o600)
		cut := bytes.Replace(whole[:len(whole)/3*2], []byte("first"), []byte("First"), 1)
		check(t, os.WriteFile(file, cut, 0o600))
		if out := must(t, "", "log", "dump", full); strings.Count(out, "DAMAGED") != 2 {
			t.Errorf("want two damaged places:\n%s", out)
		}
	})
	t.Run("a lost report", func(t *testing.T) {
		if execute([]string{"log", "verify", dir}, strings.NewReader(""), fullDisk{}, io.Discard) != 1 {
			t.Error("the code is not 1")
		}
	})
}

// A server believes the transaction indexes that it finds at its start. So a copy with a wrong one
// must not pass the check, and the remedy that the check names must work.
func TestLogVerifyFindsAWrongTransactionIndex(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	n := openLeft(t, dir)
	must(t, "", "topic", "create", "t", "-p", "1", "-c", "segment.bytes=1048576")
	cl, err := kgo.NewClient(kgo.SeedBrokers(n.KafkaAddr()), kgo.TransactionalID("x"), kgo.DefaultProduceTopic("t"))
	if err != nil {
		t.Fatal(err)
	}
	err = errors.Join(cl.BeginTransaction(), cl.ProduceSync(t.Context(), kgo.StringRecord("aborted")).FirstErr(), cl.EndTransaction(t.Context(), kgo.TryAbort))
	if cl.Close(); err != nil {
		t.Fatal(err)
	}
	eventually(t, func() error {
		if _, ends := logEnds(t, "t"); ends[0] != 2 {
			return errors.New("no marker")
		}
		return nil
	})
	for range 2 { // to end the first segment
		must(t, strings.Repeat("x", 600_000), "produce", "t")
	}
	closeLeft(t, n)
	must(t, "", "log", "verify", dir)
	files, _ := filepath.Glob(filepath.Join(dir, "topics", "t", "*", "*", "*.txnindex"))
	if len(files) != 1 {
		t.Fatalf("transaction indexes: %v", files)
	}
	flip(t, files[0], 9) // the producer id
	if code, out, _ := chronik(t, "", "log", "verify", dir); code != 1 || !strings.Contains(out, "delete "+files[0]) {
		t.Errorf("code %d\n%s", code, out)
	} else if err := os.Remove(files[0]); err != nil {
		t.Fatal(err)
	} else {
		must(t, "", "log", "verify", dir)
	}
	defer closeLeft(t, openLeft(t, dir))
	if out := must(t, "", "consume", "t", "--until-end", "--isolation", "committed"); strings.Contains(out, "aborted") {
		t.Error("a reader of committed records gets an aborted one")
	}
}

// The manual lets an operator remove the file of leader epochs if the check then passes. A raised
// epoch in a restored file's last batch must not pass: the server would refuse all new batches.
func TestLogVerifyFindsARaisedEpochInTheLastBatch(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	n := openLeft(t, dir)
	must(t, "", "topic", "create", "t", "-p", "1")
	must(t, "only\n", "produce", "t")
	closeLeft(t, n)
	files, _ := filepath.Glob(filepath.Join(dir, "topics", "t", "*", "*", "*.log"))
	if len(files) != 1 {
		t.Fatalf("segments: %v", files)
	}
	// A start without the file loses the sum of its headers, which the recovery point holds.
	for _, name := range []string{"recovery-point", "leader-epoch-checkpoint"} {
		if err := os.Remove(filepath.Join(filepath.Dir(files[0]), name)); err != nil {
			t.Fatal(err)
		}
	}
	must(t, "", "log", "verify", dir)
	flip(t, files[0], 14) // the leader epoch
	if code, out, _ := chronik(t, "", "log", "verify", dir); code != 1 || !strings.Contains(out, "leader epoch") {
		t.Errorf("code %d\n%s", code, out)
	}
}

// The CRC does not cover a batch's offset. One that has become higher must not hide the sound
// batches behind it, because the dump may be the last source of the records.
func TestLogCommandsGoOnBehindAChangedOffset(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	n := openLeft(t, dir)
	must(t, "", "topic", "create", "t", "-p", "1")
	values := []string{"a", "b", "c", "d"}
	for _, v := range values {
		must(t, v+"\n", "produce", "t")
	}
	closeLeft(t, n)
	files, _ := filepath.Glob(filepath.Join(dir, "topics", "t", "*", "*", "*.log"))
	if len(files) != 1 {
		t.Fatalf("segments: %v", files)
	}
	batchBytes := len(contentOf(t, files[0])[files[0]]) / len(values)
	for i := range values {
		at := int64(i*batchBytes + 5) // in the base offset
		flip(t, files[0], at)
		out := must(t, "", "log", "dump", filepath.Join(dir, "topics", "t"))
		if strings.Count(out, `value "`) != len(values) || !strings.Contains(out, "DAMAGED") {
			t.Errorf("batch %d, dump:\n%s", i, out)
		}
		if code, out, _ := chronik(t, "", "log", "verify", dir); code != 1 || strings.Contains(out, "unfinished write") {
			t.Errorf("batch %d, verify: code %d\n%s", i, code, out)
		}
		flip(t, files[0], at)
	}
}

// The manual has the operator of an only replica with a damaged log restart the node, and then save
// the records with the dump. So that start must not cut off the records behind the checkpoint.
func TestAStartKeepsTheRecordsOfADamagedLog(t *testing.T) {
	dir, crashed := filepath.Join(t.TempDir(), "data"), filepath.Join(t.TempDir(), "data")
	n := openLeft(t, dir)
	must(t, "", "topic", "create", "t", "-p", "1")
	for _, v := range []string{"first", "second", "third"} {
		must(t, v+"\n", "produce", "t")
	}
	eventually(t, func() error { // a file may be renamed during the copy
		return errors.Join(os.RemoveAll(crashed), os.CopyFS(crashed, os.DirFS(dir)))
	})
	closeLeft(t, n)
	for name, content := range contentOf(t, filepath.Join(crashed, "wal")) {
		if at := strings.Index(content, "second"); at >= 0 {
			flip(t, name, int64(at))
		}
	}
	for starts := 1; starts <= 2; starts++ {
		closeLeft(t, openLeft(t, crashed))
		if out := must(t, "", "log", "dump", filepath.Join(crashed, "topics", "t")); strings.Count(out, `value "`) != 3 {
			t.Fatalf("after start %d:\n%s", starts, out)
		}
	}
}

// A busy partition's segment is a file of the write-ahead log too, so one changed bit damages both.
// Neither the start nor the dump may take it for the torn end of the segment.
func TestAStartKeepsTheRecordsBehindDamageInAnExtent(t *testing.T) {
	dir, crashed := filepath.Join(t.TempDir(), "data"), filepath.Join(t.TempDir(), "data")
	n := openLeft(t, dir)
	must(t, "", "topic", "create", "t", "-p", "1")
	must(t, "flushed\n", "produce", "t")
	closeLeft(t, n)
	n = openLeft(t, dir)
	eventually(t, func() error {
		must(t, strings.Repeat(strings.Repeat("x", 600_000)+"\n", 8), "produce", "t")
		if extents, _ := filepath.Glob(filepath.Join(dir, "wal", "*.lane")); len(extents) == 0 {
			return errors.New("no extent")
		}
		return nil
	})
	for _, v := range []string{"first", "second", "third", "fourth"} {
		must(t, v+"\n", "produce", "t")
	}
	eventually(t, func() error { // a file may be renamed during the copy
		return errors.Join(os.RemoveAll(crashed), os.CopyFS(crashed, os.DirFS(dir)))
	})
	closeLeft(t, n)
	for name, content := range contentOf(t, crashed) { // the copy has a file for each name
		if at := strings.Index(content, "second"); at >= 0 {
			flip(t, name, int64(at))
		}
	}
	for starts := range 3 {
		if starts > 0 {
			closeLeft(t, openLeft(t, crashed))
		}
		out := must(t, "", "log", "dump", filepath.Join(crashed, "topics", "t"))
		for _, want := range []string{`"flushed"`, `"first"`, "DAMAGED", `"third"`, `"fourth"`} {
			if !strings.Contains(out, want) {
				t.Errorf("after %d starts the dump lacks %s", starts, want)
			}
		}
	}
}

// A group must not pass records that the command could not write.
func TestConsumeDoesNotCommitRecordsThatItCouldNotPrint(t *testing.T) {
	defer closeLeft(t, openLeft(t, filepath.Join(t.TempDir(), "data")))
	for topic, value := range map[string]string{"small": "x", "large": strings.Repeat("x", 30_000)} {
		must(t, "", "topic", "create", topic, "-p", "1")
		must(t, "first\n"+strings.Repeat(value+"\n", 4), "produce", topic)
		if execute([]string{"consume", topic, "-g", topic, "-n", "4"}, strings.NewReader(""), fullDisk{}, io.Discard) != 1 {
			t.Errorf("%s: the code is not 1", topic)
		}
		if out := must(t, "", "consume", topic, "-g", topic, "-n", "1"); out != "first\n" {
			t.Errorf("%s: the group goes on with %.10q", topic, out)
		}
	}
}

// Before a partition's first flush no recovery point says where the batches in a reused file end.
// The dump must not find the file's old records behind a torn batch.
func TestTheDumpDoesNotSearchAPartitionThatWasNeverFlushed(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	n := openLeft(t, dir)
	content := map[string]string{}
	for topic, count := range map[string]int{"own": 2, "old": 6} {
		must(t, "", "topic", "create", topic, "-p", "1")
		for range count {
			must(t, strings.Repeat(topic, count)+"\n", "produce", topic)
		}
	}
	closeLeft(t, n)
	for _, topic := range []string{"own", "old"} {
		files, _ := filepath.Glob(filepath.Join(dir, "topics", topic, "*", "*", "*.log"))
		content[topic] = contentOf(t, files[0])[files[0]]
	}
	torn := len(content["own"]) - 4
	generation := filepath.Join(t.TempDir(), "0000000000000000")
	file := filepath.Join(generation, "00000000000000000000.log")
	if err := errors.Join(os.Mkdir(generation, 0o750), os.WriteFile(file, []byte(content["own"][:torn]+"????"+content["old"][torn:]), 0o600)); err != nil {
		t.Fatal(err)
	}
	for _, path := range []string{generation, file} {
		if out := must(t, "", "log", "dump", path); !strings.Contains(out, `"own`) || strings.Contains(out, `"old`) {
			t.Errorf("%s:\n%s", path, out)
		}
	}
}

// A replica keeps the checkpoint of its leader's snapshot until the partition gets another entry.
// The test renames the segments' directory, and gives it to a node that did not write the
// checkpoint.
func TestLogVerifyFindsALostFirstFileAfterASnapshot(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	n := openLeft(t, dir)
	must(t, "", "topic", "create", "t", "-p", "1", "-c", "segment.bytes=1048576")
	for range 3 {
		must(t, strings.Repeat("x", 600_000)+"\n", "produce", "t")
	}
	closeLeft(t, n)
	log, err := wal.Verify(vfs.OS{}, filepath.Join(dir, "wal"))
	if err != nil || len(log.Groups) != 2 {
		t.Fatalf("%+v, %v", log, err)
	}
	g := log.Groups[1]
	id, err := bootstrap.ReadIdentity(vfs.OS{}, dir)
	if err != nil {
		t.Fatal(err)
	}
	disown(t, dir)
	id.Node++
	id.Dir[0]++
	if err := id.Save(vfs.OS{}, dir); err != nil {
		t.Fatal(err)
	}
	const first, summaries = "00000000000000000000.log", "segment-summaries"
	for name, x := range map[string]struct {
		generation uint64
		remove     []string
		code       int
	}{
		"a sound full copy":                       {g.Checkpoint.Index, nil, 0},
		"a full copy that has lost a file":        {g.Checkpoint.Index, []string{first}, 1},
		"a full copy that never had the file":     {g.Checkpoint.Index, []string{first, summaries}, 0},
		"a sound delta":                           {1, nil, 0},
		"a delta in a log that has lost its file": {1, []string{first, summaries}, 1},
	} {
		t.Run(name, func(t *testing.T) {
			copied := filepath.Join(t.TempDir(), "data")
			part := filepath.Join(copied, "topics", "t", fmt.Sprintf("0.%d", g.Group))
			sub := filepath.Join(part, fmt.Sprintf("%016x", x.generation))
			err := errors.Join(os.CopyFS(copied, os.DirFS(dir)), os.Rename(filepath.Join(part, "0000000000000000"), sub))
			for _, file := range x.remove {
				err = errors.Join(err, os.Remove(filepath.Join(sub, file)))
			}
			if err != nil {
				t.Fatal(err)
			}
			if code, out, errs := chronik(t, "", "log", "verify", copied); code != x.code {
				t.Errorf("code %d, want %d\n%s%s", code, x.code, out, errs)
			}
		})
	}
}

// Entries can overtake a full copy. The replica's own checkpoint may then have the copy's index.
func TestLogVerifyLeavesOutAFullCopyThatEntriesHaveOvertaken(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "data")
	n := openLeft(t, dir)
	must(t, "", "topic", "create", "t", "-p", "1")
	must(t, "a\n", "produce", "t")
	closeLeft(t, n)
	log, err := wal.Verify(vfs.OS{}, filepath.Join(dir, "wal"))
	if err != nil || len(log.Groups) != 2 {
		t.Fatalf("%+v, %v", log, err)
	}
	const first = "00000000000000000000.log"
	part := filepath.Join(dir, "topics", "t", fmt.Sprintf("0.%d", log.Groups[1].Group))
	unfinished := filepath.Join(part, fmt.Sprintf("%016x", log.Groups[1].Checkpoint.Index))
	if err := errors.Join(os.Mkdir(unfinished, 0o755), os.WriteFile(filepath.Join(unfinished, first), nil, 0o644)); err != nil {
		t.Fatal(err)
	}
	if code, out, _ := chronik(t, "", "log", "verify", dir); code != 0 || !strings.Contains(out, unfinished+" is not in use") {
		t.Errorf("code %d\n%s", code, out)
	}
	damaged := filepath.Join(t.TempDir(), "data")
	if err := os.CopyFS(damaged, os.DirFS(dir)); err != nil {
		t.Fatal(err)
	}
	flip(t, filepath.Join(damaged, strings.TrimPrefix(part, dir), "0000000000000000", first), 65)
	if code, out, _ := chronik(t, "", "log", "verify", damaged); code != 1 {
		t.Errorf("with damaged records: code %d\n%s", code, out)
	}
	closeLeft(t, openLeft(t, dir))
	if _, err := os.Stat(unfinished); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the start has kept the unfinished copy: %v", err)
	}
}

// A first start can end before the log has a file. Such a node has not voted, and starts again.
func TestLogVerifyPassesAnInterruptedFirstStart(t *testing.T) {
	dir := t.TempDir()
	_, err := bootstrap.Open(bootstrap.OpenOptions{FS: vfs.OS{}, Dir: dir, Node: 1, Rand: rand.Reader})
	if err := errors.Join(err, os.Mkdir(filepath.Join(dir, "wal"), 0o755)); err != nil {
		t.Fatal(err)
	}
	must(t, "", "log", "verify", dir)
	closeLeft(t, openLeft(t, dir))
}

// No node starts with a directory that was refused as an old copy. Damaged marks stop no start.
func TestLogVerifyRejectsARefusedCopy(t *testing.T) {
	dir := t.TempDir()
	closeLeft(t, openLeft(t, dir))
	id, err := bootstrap.ReadIdentity(vfs.OS{}, dir)
	if err != nil {
		t.Fatal(err)
	}
	open := func() *bootstrap.Marks {
		return bootstrap.OpenMarks(vfs.OS{}, dir, id.Dir, rand.Reader, slog.New(slog.DiscardHandler))
	}
	old, later := open(), open()
	if err := old.Check(2, later.Latest()); !errors.Is(err, bootstrap.ErrOldCopy) {
		t.Fatalf("got %v, want %v", err, bootstrap.ErrOldCopy)
	}
	old.Save()
	if code, out, _ := chronik(t, "", "log", "verify", dir); code != 1 || !strings.Contains(out, "old copy") {
		t.Errorf("code %d\n%s", code, out)
	}
	flip(t, filepath.Join(dir, "marks.json"), 20)
	must(t, "", "log", "verify", dir)
}
