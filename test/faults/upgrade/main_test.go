// Package upgrade tests rolling upgrades and backward compatibility (make upgrade), from one earlier
// release at a time. It fills a cluster of that release and replaces its servers one by one under load,
// by SIGTERM in one cluster and by kill -9 in another. What was written for that release (commands,
// flags, variables, files, programs) must still work.
//
// After each server, and once with a metadata leader of each release:
//
//   - every record is at its offset with its key, value, headers and time, and lookups by time find
//     it;
//   - an idempotent producer's last batch, sent again, is answered with its first offset and not
//     stored twice;
//   - members of groups have the same generation and partitions, and committed offsets are the
//     same;
//   - configs are the same, and no node has found corruption or divergence between replicas;
//   - topics can be created, changed, grown, moved and deleted.
//
// The cluster also has schemas, share groups, streams groups, a tiered topic, backups, a link, a
// cluster file, ordered and delayed jobs, HTTP cursors and schema validation. After each server they
// are as they were, and do further work. Further clusters have group ACLs, a login's profile, a fenced
// node, Iceberg tables, racks, a pinned topic, a topic policy, Kerberos and remote replication, which
// must survive both the upgrade and a rollback.
//
// New servers catch up from old ones and the other way round, and a server of each release joins a
// cluster of the other. Releases before 0.8.0 can't run beside this build, so their clusters are killed
// and started again with it.
//
// These tests run only if CHRONIK_UPGRADE_FROM names the commit of a release, because that has to be
// built first. With CHRONIK_TEST_DURATION they upgrade further clusters for that time.
// TestStoredDirectoriesOpen needs no such build: it reads what each release has left in
// testdata/stored.
package upgrade

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/testutil/long"
	"github.com/chronik-go/chronik/test/support/harness"
)

// release is a released version of Chronik. Later ones are greater. The tests speak of the one that
// they run with as the previous release.
type release int

const (
	v010 release = iota
	v020
	v030
	v040
	v050
	v060
	v070
	v080
	unreleased

	releaseBefore = unreleased - 1
)

var releases = [unreleased]struct{ version, commit string }{
	v010: {"0.1.0", "d31a3a6a30b9"},
	v020: {"0.2.0", "e197422a4b54"},
	v030: {"0.3.0", "ca231d9d"},
	v040: {"0.4.0", "e2732a96"},
	v050: {"0.5.0", "74af6e0f"},
	v060: {"0.6.0", "4836abab"},
	v070: {"0.7.0", "3d978c7c"},
	v080: {"0.8.0", "1ae45391"},
}

// releaseOf returns the release of a commit, given by its full hash.
func releaseOf(commit string) release {
	for r := range unreleased {
		if strings.HasPrefix(commit, releases[r].commit) {
			return r
		}
	}
	return unreleased
}

// envFrom names the commit of the previous release.
const envFrom = "CHRONIK_UPGRADE_FROM"

// build is a release of Chronik: its source tree and its commands.
type build struct {
	name, tree      string
	server, chronik string
	flags           []string // flags for its servers that the previous release does not have
	release         release
}

// format returns the version of the write-ahead log that the release writes.
func (b *build) format(t *testing.T) string {
	t.Helper()
	source, err := os.ReadFile(filepath.Join(b.tree, "internal", "storage", "wal", "format.go"))
	if errors.Is(err, os.ErrNotExist) { // Up to 0.4.0 the package had another place.
		source, err = os.ReadFile(filepath.Join(b.tree, "internal", "wal", "format.go"))
	}
	m := regexp.MustCompile(`formatVersion += (\d+)`).FindSubmatch(source)
	if m == nil {
		t.Fatalf("the source of %s names no version of its format (%v)", b.name, err)
	}
	return string(m[1])
}

var older, newer *build

func TestMain(m *testing.M) {
	os.Exit(func() int {
		long.Together(3)
		if os.Getenv(envFrom) == "" {
			return m.Run()
		}
		dir, err := os.MkdirTemp("", "chronik-upgrade")
		if err == nil {
			defer os.RemoveAll(dir)
			older, newer, err = buildBoth(dir)
		}
		if err != nil {
			fmt.Fprintln(os.Stderr, err)
			return 1
		}
		return m.Run()
	}())
}

// needsBuilds skips a test that runs both releases, unless they were built. These tests mostly
// wait for their servers, so they run side by side.
func needsBuilds(t *testing.T) {
	t.Helper()
	if os.Getenv(envFrom) == "" {
		t.Skipf("%s is not set: make upgrade runs this", envFrom)
	}
	t.Parallel()
}

// needsRolling is needsBuilds for a test in which both releases run together, or the previous one runs again.
func needsRolling(t *testing.T) {
	t.Helper()
	needsBuilds(t)
	if older.release < v080 {
		t.Skip("nodes before 0.8.0 are upgraded all at once")
	}
}

// buildBoth builds the commands of the previous release, and those of this tree into dir.
func buildBoth(dir string) (before, this *build, err error) {
	previous, err := harness.BuildCommit(os.Getenv(envFrom))
	if err != nil {
		return nil, nil, fmt.Errorf("building the previous release: %w", err)
	}
	current, err := harness.BuildCheckout(dir)
	if err != nil {
		return nil, nil, fmt.Errorf("building this tree: %w", err)
	}

	this = newBuild("this build", current)
	this.flags = harness.ConfigFlags("log.retention.check.interval.ms=2000") // so that no test has to wait a minute for retention
	return newBuild("the previous release", previous), this, nil
}

func newBuild(name string, r harness.Release) *build {
	return &build{name: name, tree: r.Tree, server: r.Server, chronik: harness.CLIBeside(r.Server), release: releaseOf(r.Commit)}
}
