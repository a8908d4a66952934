package upgrade

import (
	"os"
	"path/filepath"
	"slices"

	"github.com/chronik-go/chronik/test/support/harness"
)

// features are what release 0.4.0 has brought: schemas, share groups, streams groups, a tiered
// topic, backups and a link. They are used in steps. Each step checks what the earlier ones have
// left, and adds to it. The exported fields are what the cluster has answered so far.
//
// A nil *features stands for an earlier release, and its methods do nothing.
type features struct {
	Steps       int
	Schemas     []schemaVersion
	Streams     []*streamsGroup
	Application *application // nil before 0.5.0

	c      *cluster
	source *cluster // of the link
	dir    string   // has the bucket and the link's file
}

// bucketDir, linksDir and sourceDir are the folders in features.dir.
const bucketDir, linksDir, sourceDir = "bucket", "links", "source"

// featureConfigs make uploads quick, and let members of streams groups be silent between two steps.
var featureConfigs = []string{
	"--kafka-config", "remote.upload.interval.ms=1000",
	"--kafka-config", "remote.log.manager.task.interval.ms=1000",
	"--kafka-config", "log.retention.check.interval.ms=1000",
	"--kafka-config", "group.streams.initial.rebalance.delay.ms=0",
	"--kafka-config", "group.streams.max.session.timeout.ms=3600000",
	"--kafka-config", "group.streams.session.timeout.ms=3600000",
}

// prepareFeatures gives a cluster that is not started yet a bucket, a schema registry, and the
// source of a link, which runs the previous release.
func prepareFeatures(c *cluster) *features {
	c.t.Helper()
	if older.release < v040 {
		return nil
	}
	dir := filepath.Dir(c.Nodes[0].Dir)
	for _, name := range []string{bucketDir, sourceDir} {
		if err := os.Mkdir(filepath.Join(dir, name), 0o755); err != nil {
			c.t.Fatal(err)
		}
	}
	source := newClusterOf(c.t, older, filepath.Join(dir, sourceDir), 1)
	source.startAll()
	f := &features{}
	if older.release >= v050 {
		f.Application = &application{Chains: map[string]int64{}}
	}
	f.attach(c, source)
	return f
}

// attach sets the flags of a cluster that is not started yet. Its bucket is beside its data
// directories.
func (f *features) attach(c, source *cluster) {
	c.t.Helper()
	f.c, f.source, f.dir = c, source, filepath.Dir(c.Nodes[0].Dir)
	f.nameSource()
	f.configure(c, "--remote-url", f.bucketURL(), "--links-dir", filepath.Join(f.dir, linksDir))
}

// configure gives a cluster that is not started yet the flags that the features need, and further ones.
func (f *features) configure(c *cluster, further ...string) {
	c.t.Helper()
	c.addRegistry()
	c.gateways = harness.AddrsForTest(c.t, len(c.Nodes))
	c.own = func(n *harness.Node) []string {
		flags := slices.Concat(featureConfigs, registryFlags(n), further)
		if f.Application == nil {
			return flags
		}
		return slices.Concat(flags, applicationConfigs, []string{"--http-addr", c.gateways[n.ID-1]})
	}
}

func (f *features) bucketURL() string { return "file://" + filepath.Join(f.dir, bucketDir) }

// fill creates everything, and takes the first step.
func (f *features) fill() {
	if f == nil {
		return
	}
	f.c.t.Helper()
	f.Application.create(f.c)
	f.createLink()
	f.c.createTiered()
	f.c.createQueues()
	f.Streams = f.c.createStreams()
	f.goOn()
	f.createBackup(firstBackup)
}

// goOn takes the next step. No node may be down.
func (f *features) goOn() {
	if f == nil {
		return
	}
	c := f.c
	c.t.Helper()
	c.checkSchemas(f.Schemas)
	c.checkQueues(f.Steps)
	f.Steps++
	// The cluster copies and uploads these records while the test does other work.
	f.writeSource()
	c.writeNumbered(tieredTopic, f.Steps)

	f.Schemas = c.addSchemas(f.Schemas, f.Steps)
	c.workQueues(f.Steps)
	for _, g := range f.Streams {
		g.check(c)
		g.replaceMember(c, f.Steps)
	}
	f.Application.goOn(c, f.Steps)
	c.checkTiered(f.Steps)
	c.checkNumbered(mirrorTopic, f.Steps)
	if f.Steps > 1 {
		f.checkBackups()
	}
	f.checkMirrorGroup()
}

// finish compares the mirror with its source, and restores the first backup as a new cluster of
// this build, which it returns.
func (f *features) finish() *cluster {
	if f == nil {
		return nil
	}
	f.c.t.Helper()
	f.c.chronik("", "link", "verify", linkName)
	return f.restoreCluster()
}
