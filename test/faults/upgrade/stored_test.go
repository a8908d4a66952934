package upgrade

import (
	"archive/tar"
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/klauspost/compress/zstd"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/testutil/long"
	"github.com/chronik-go/chronik/test/support/harness"
)

// writeDirectories updates testdata/stored, which has two archives of each release. They hold the data
// directory of a single node that was stopped or killed, and what that node had acknowledged. From 0.4.0 on
// they also hold its bucket and the source of its link. This writes those of one release, and is needed for
// all of them after a change of what the tests fill a cluster with:
//
//	CHRONIK_UPGRADE_FROM=COMMIT go test ./test/faults/upgrade -run TestWriteDirectories -upgrade.write
var writeDirectories = flag.Bool("upgrade.write", false, "let TestWriteDirectories replace the archives of the previous release")

const (
	storedDir, archiveSuffix = "testdata/stored", ".tar.zst"
	stopped, killed          = "stopped", "killed"
)

func archiveOf(r release, end string) string {
	return filepath.Join(storedDir, releases[r].version+"-"+end+archiveSuffix)
}

const (
	acknowledgedFile = "acknowledged.json"
	storedGroups     = 5 // without members
)

// acknowledged is what the node in an archive has told its clients.
type acknowledged struct {
	Filled, Ended time.Time
	Configs       configs
	Batches       []lastBatch
	Printed       map[string]string // by the arguments of a chronik command
	Features      *features
	Pinned        bool // pinnedTopic exists, as it does from 0.7.0 on
	Policy        bool // the policy is set, GSSAPI is enabled and remoteTopic exists, as from 0.8.0 on
	// These are the fields of lonely.
	Values map[string]map[int64]string
	Latest map[string]string
	Open   *kmsg.EndTxnRequest
}

// lastBatch is the last batch of an idempotent producer.
type lastBatch struct {
	Partition int32
	Offset    int64
	Raw       []byte
}

// TestStoredDirectoriesOpen starts this build on the directories of each release. It must serve all
// that was acknowledged, and go on with it. The node's clock continues at the time of the writing,
// or retention and timeouts would change the data as the archives grow older.
// A plain go test opens one archive, and make upgrade opens all.
func TestStoredDirectoriesOpen(t *testing.T) {
	if older != nil {
		t.Skip("it needs no previous release: make upgrade runs it separately")
	}
	command, err := harness.BuildProgram(t.Context(), t.TempDir(), "chronik")
	if err != nil {
		t.Fatal(err)
	}
	this := &build{name: "this build", release: unreleased, chronik: command}
	archives, err := filepath.Glob(filepath.Join(storedDir, "*"+archiveSuffix))
	if len(archives) == 0 {
		t.Fatalf("%s has no archive (%v)", storedDir, err)
	}
	for _, archive := range slices.Backward(archives) { // the later releases take longer
		t.Run(strings.TrimSuffix(filepath.Base(archive), archiveSuffix), func(t *testing.T) {
			if archive != archiveOf(releaseBefore, killed) {
				long.Test(t)
			}
			t.Parallel()
			openDirectory(t, this, archive)
		})
	}
}

func TestThePreviousReleaseHasStoredDirectories(t *testing.T) {
	needsBuilds(t)
	if older.release == unreleased {
		t.Skip("this commit is no release")
	}
	for _, end := range []string{stopped, killed} {
		if _, err := os.Stat(archiveOf(older.release, end)); err != nil {
			t.Errorf("%v: TestWriteDirectories writes it", err)
		}
	}
}

func openDirectory(t *testing.T, this *build, archive string) {
	dir := t.TempDir()
	was, err := extract(archive, dir)
	if err != nil {
		t.Fatal(err)
	}
	clock := shiftedClock{by: time.Until(was.Ended)}
	c := newClusterOf(t, this, dir, 1)
	c.chronik("", "log", "verify", c.Nodes[0].Dir)
	if was.Features != nil {
		source := newClusterOf(t, this, filepath.Join(dir, sourceDir), 1)
		source.serveHere(clock)
		was.Features.attach(c, source)
	}
	var tickets *realm
	if was.Policy {
		tickets = c.addKerberos()
	}
	c.serveHere(clock)

	records := storeAt(c, was.Filled)
	records.check()
	records.checkTimes()
	groups := idleGroupsOf(c, storedGroups)
	groups.check()
	was.Configs.keep(c)
	if was.Pinned {
		c.checkPinned(1, []int32{1})
	}
	if was.Policy {
		c.checkPolicy(this)
		tickets.check()
		c.checkNumbered(remoteTopic, 1)
	}
	idempotent := &producers{c: c}
	for _, b := range was.Batches {
		idempotent.list = append(idempotent.list, &producer{part: b.Partition, offset: b.Offset, last: b.Raw})
	}
	idempotent.retry()
	for args, want := range was.Printed {
		if got := c.chronik("", strings.Fields(args)...); got != want {
			t.Errorf("chronik %s prints\n%s\nit was\n%s", args, got, want)
		}
	}
	l := &lonely{t: t, addr: c.Nodes[0].Kafka, values: was.Values, latest: was.Latest, open: was.Open}
	c.within("compacted topics and transactions", func(ctx context.Context) error {
		l.check(ctx) // commits the open transaction
		return nil
	})
	c.create("later", numberedPartitions)
	c.writeNumbered("later", 1)
	c.checkNumbered("later", 1)
	was.Features.goOn()
	if restored := was.Features.finish(); restored != nil {
		records.in(restored).check()
		groups.in(restored).check()
	}
	c.healthy()
}

// TestWriteDirectories writes the archives of the previous release, if its flag is given.
func TestWriteDirectories(t *testing.T) {
	if !*writeDirectories {
		t.Skip("-upgrade.write is not given")
	}
	if older == nil || older.release == unreleased {
		t.Fatalf("set %s to the commit of one of %v", envFrom, releases)
	}
	for _, end := range []string{stopped, killed} {
		t.Run(end, func(t *testing.T) {
			t.Parallel()
			writeDirectory(t, end)
		})
	}
}

// writeDirectory restarts the node halfway. So a node that is killed has one part of its data in
// segments and checkpoints, and the rest in its write-ahead log.
func writeDirectory(t *testing.T, end string) {
	dir := t.TempDir()
	var flags []string
	if older.release > v010 { // The first release has no transactions.
		flags = []string{"--kafka-config", "transaction.state.log.num.partitions=3"}
	}
	c := newClusterOf(t, older, dir, 1, flags...)
	n := c.Nodes[0]
	was := acknowledged{Features: prepareFeatures(c), Policy: older.release >= v080}
	var tickets *realm
	if was.Policy {
		tickets = c.addKerberos()
	}
	c.startAll()
	was.Filled = fill(c).at
	commitOffsets(c, storedGroups)
	idempotent := startProducers(c, 6)
	was.Features.fill()
	was.Pinned = older.release >= v070
	if was.Pinned {
		c.createPinned()
	}
	if was.Policy {
		c.setPolicy()
		tickets.enable()
		c.createRemote()
		c.writeNumbered(remoteTopic, 1)
	}

	c.stop(n, false)
	c.start(n, older)
	was.Features.goOn()
	idempotent.goOn()
	for _, p := range idempotent.list {
		was.Batches = append(was.Batches, lastBatch{Partition: p.part, Offset: p.offset, Raw: p.last})
	}
	was.Printed = c.addUser()
	setConfigs(c)
	l := newLonely(t, n.Kafka)
	c.within("compacted topics and transactions", func(ctx context.Context) error {
		l.fill(ctx)
		return nil
	})
	was.Values, was.Latest, was.Open = l.values, l.latest, l.open
	was.Configs = c.configs()

	c.stop(n, end == killed)
	if f := was.Features; f != nil {
		f.source.stop(f.source.Nodes[0], end == killed)
	}
	was.Ended = time.Now()
	if err := pack(archiveOf(older.release, end), dir, was); err != nil {
		t.Fatal(err)
	}
}

// addUser adds a user with an ACL and a quota, and returns what the commands that list them print.
func (c *cluster) addUser() map[string]string {
	c.t.Helper()
	if older.release == v010 {
		return nil
	}
	c.chronik("a-long-enough-password", "user", "create", "ann", "--from", "-")
	c.chronik("", "acl", "mode", "trial")
	c.chronik("", "acl", "allow", "ann", "read", "--topic", "plain", "--group", "readers")
	c.chronik("", "quota", "set", "user:ann", "produce=10MiB")
	printed := map[string]string{}
	for _, args := range []string{"user list", "acl list", "quota list"} {
		c.eventually(args, func(context.Context) error {
			if printed[args] = c.chronik("", strings.Fields(args)...); !strings.Contains(printed[args], "ann") {
				return fmt.Errorf("it prints %q", printed[args])
			}
			return nil
		})
	}
	return printed
}

// pack writes an archive of dir. It leaves out the nodes' logs and the link's file, and the file
// that reserves space on the disk.
func pack(archive, dir string, was acknowledged) error {
	text, err := json.MarshalIndent(was, "", "\t")
	if err != nil {
		return err
	}
	if err := os.WriteFile(filepath.Join(dir, acknowledgedFile), text, 0o644); err != nil {
		return err
	}
	for _, pattern := range []string{"*.log", "*/reserve", sourceDir + "/*.log", sourceDir + "/*/reserve", linksDir} {
		names, err := fs.Glob(os.DirFS(dir), pattern)
		if err != nil {
			return err
		}
		for _, name := range names {
			if err := os.RemoveAll(filepath.Join(dir, name)); err != nil {
				return err
			}
		}
	}
	out, err := os.Create(archive)
	if err != nil {
		return err
	}
	compressed, err := zstd.NewWriter(out, zstd.WithEncoderLevel(zstd.SpeedBestCompression))
	if err != nil {
		return errors.Join(err, out.Close())
	}
	w := tar.NewWriter(compressed)
	return errors.Join(w.AddFS(os.DirFS(dir)), w.Close(), compressed.Close(), out.Close())
}

// extract unpacks an archive into dir.
func extract(archive, dir string) (was acknowledged, err error) {
	in, err := os.Open(archive)
	if err != nil {
		return was, err
	}
	defer in.Close()
	r, err := zstd.NewReader(in)
	if err != nil {
		return was, err
	}
	defer r.Close()
	if err := harness.Unpack(r, dir); err != nil {
		return was, err
	}
	text, err := os.ReadFile(filepath.Join(dir, acknowledgedFile))
	if err != nil {
		return was, err
	}
	err = json.Unmarshal(text, &was)
	return was, err
}
