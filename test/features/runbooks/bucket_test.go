package runbooks

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/chronik-go/chronik/internal/storage/objformat"
	"github.com/chronik-go/chronik/internal/storage/objstore"
	"github.com/chronik-go/chronik/internal/storage/objstore/buckettest"
	"github.com/chronik-go/chronik/internal/testutil/long"
	"github.com/chronik-go/chronik/test/support/harness"
)

// buckets returns the manual's URLs, each followed by the one that takes its place: on the server
// of make suite NAME=tiered or make suite NAME=emulators, or else in a directory.
func buckets(t *testing.T) []string {
	prod, rehearsal := "file://"+t.TempDir(), "file://"+t.TempDir()
	use := func(scheme string, start func(testing.TB) (endpoint, keys string), more string) {
		endpoint, keys := start(t)
		query := "?" + endpoint + "&" + keys + more
		prod, rehearsal = scheme+"://tests/prod"+query, scheme+"://tests/rehearsal"+query
	}
	switch {
	case os.Getenv("CHRONIK_VERSITYGW") != "":
		use("s3", buckettest.S3, "&region=us-east-1")
	case os.Getenv("CHRONIK_FAKE_GCS") != "":
		use("gs", buckettest.Google, "")
	case os.Getenv("CHRONIK_AZURITE") != "":
		use("azblob", buckettest.Azure, "")
	}
	return []string{"s3://my-bucket/prod", prod, "s3://my-bucket/rehearsal", rehearsal}
}

// local returns commands with the test's buckets, in quotes, in the place of the manual's.
func local(t *testing.T, commands string, urls []string) string {
	t.Helper()
	return regexp.MustCompile(`\S+://\S+`).ReplaceAllStringFunc(commands, func(address string) string {
		i := slices.Index(urls, address)
		if i < 0 {
			t.Fatalf("the test has no bucket for %s", address)
		}
		return "'" + urls[i+1] + "'"
	})
}

// restoreBy starts a cluster with the flags of a command line, and waits as the manual says.
func restoreBy(t *testing.T, nodes int, command string, urls []string) *cluster {
	t.Helper()
	c := startNodes(t, nodes, strings.Fields(strings.ReplaceAll(local(t, command, urls), "'", ""))[1:]...)
	c.awaitStatus("in the bucket")
	return c
}

// awaitStatus waits until the status has a text, and no fault but a full disk of the test's
// machine.
func (c *cluster) awaitStatus(text string) {
	c.t.Helper()
	c.must(`until out=$(chronik cluster status 2>&1 || true); grep -q 'TEXT' <<<"$out" && ! grep FAULT <<<"$out" | grep -v disk; do sleep 0.3; done`, "TEXT", text)
}

// awaitPage waits until a page of the first node matches an expression.
func (c *cluster) awaitPage(path, want string) {
	c.t.Helper()
	harness.Within(c.t, bound, func(ctx context.Context) error {
		var page []byte
		for ; !regexp.MustCompile(want).Match(page); time.Sleep(100 * time.Millisecond) {
			req, _ := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+c.Nodes[0].Admin+path, nil)
			req.Header.Set("Accept", "text/html")
			resp, err := http.DefaultClient.Do(req)
			if err != nil {
				return fmt.Errorf("%s lacks %q: %w\n%s", path, want, err, page)
			}
			page, _ = io.ReadAll(resp.Body)
			resp.Body.Close()
		}
		return nil
	})
}

// The pages about tiered storage and backups, from the first topic to the loss of all nodes.
func TestAClusterComesBackFromItsBucket(t *testing.T) {
	long.Test(t)
	t.Parallel()
	urls := buckets(t)
	page := func(heading string) string { return section(t, "backup.md", heading)[0] }
	c := startNodes(t, 3, "--remote-url", urls[1], "--kafka-config", "remote.upload.interval.ms=1000",
		"--kafka-config", "remote.log.manager.task.interval.ms=1000")
	c.must(section(t, "tiered.md", "## Enable tiered storage")[1], "cluster status", "cluster status || true")
	c.fill()
	c.must(`chronik acl mode trial; chronik acl allow ann read --topic orders; echo long-enough-secret | chronik user create ann --from -`)
	want := c.read()
	c.must(`for t in busy transfers prices; do chronik topic alter $t --set remote.storage.enable=true --set local.retention.bytes=0 --execute; done`)
	c.must(`while [ -n "$(find node-*/topics/{busy,transfers} -name '*.log' 2>&1)" ]; do sleep 0.2; done`)
	c.read().compare(t, "from the bucket", want)

	if out := c.must(local(t, page("## Create a backup"), urls)); !strings.Contains(out, "no damage found") {
		t.Error(out)
	}
	c.awaitStatus("the last backup, monday")
	c.awaitPage("/", "the last backup, monday")
	c.awaitPage("/metrics", `chronik_backup_age_seconds \d`)
	c.must("seq 100 | chronik produce orders; chronik consume orders -g shop -n 1400 >/dev/null")
	c.must(page("## Restore a topic") + `[ $(chronik consume orders-monday -e | wc -l) = 2000 ]`)
	for command, refusal := range map[string]string{
		"backup create monday": "exists", "backup create a/b": "can't be named", "backup delete friday --execute": "no backup named",
		"topic restore orders --from monday": "--as", "topic restore x --from monday": "has no topic", "topic restore x --from friday": "monday",
	} {
		if out, err := c.shell("chronik " + command); err == nil || !strings.Contains(out, refusal) {
			t.Errorf("%s: %v: %s", command, err, out)
		}
	}

	beside := restoreBy(t, 1, page("## Test a restore"), urls)
	beside.read().compare(t, "in the rehearsal", want)
	beside.Stop()
	c.Stop()
	c.must("chronik log verify node-1")

	c = restoreBy(t, 3, page("## Restore a cluster"), urls)
	c.read().compare(t, "restored", want)
	c.must(`chronik user list | grep ann; chronik acl list | grep ann; echo new | chronik produce busy`)
	c.must(page("## Schedule backups"))
	c.awaitStatus("the last backup, scheduled-")
}

func TestTheNewestStateInABucketHasNoGroupAheadOfItsTopic(t *testing.T) {
	long.Test(t)
	t.Parallel()
	urls := buckets(t)
	c := startNodes(t, 1, "--remote-url", urls[1], "--kafka-config", "remote.upload.interval.ms=1000",
		"--kafka-config", "remote.log.manager.task.interval.ms=1000")
	c.must(`chronik topic create kept -c remote.storage.enable=true; chronik topic create plain
		seq 10 | chronik produce plain; chronik consume plain -g shop -n 5; chronik backup create first --wait
		seq 11 20 | chronik produce plain; chronik consume plain -g shop -n 15; seq 30 | chronik produce kept`)
	s, err := objstore.Open(urls[1])
	if err != nil {
		t.Fatal(err)
	}
	harness.Within(t, bound, func(ctx context.Context) error {
		for !c.saved(ctx, s, "kept", "__consumer_offsets") && ctx.Err() == nil {
			time.Sleep(100 * time.Millisecond)
		}
		return ctx.Err()
	})
	c.Stop()

	c = restoreBy(t, 1, "chronik-server --remote-url s3://my-bucket/prod --restore --take-over", urls)
	c.must(`[ $(chronik consume kept -e | wc -l) = 30 ]; seq 101 130 | chronik produce plain`)
	if got := c.must("chronik consume plain -g shop -n 1 2>/dev/null"); got != "101\n" {
		t.Errorf("the group goes on with %q", got)
	}
}

func TestCommandsExplainWhatIsWrongWithABucket(t *testing.T) {
	long.Test(t)
	t.Parallel()
	dir := t.TempDir()
	c := startNodes(t, 1, "--remote-url", "file://"+dir)
	says := func(command string, fails bool, want string) {
		t.Helper()
		if out, err := c.shell(command, "BUCKET", dir); (err != nil) != fails || !regexp.MustCompile(want).MatchString(out) {
			t.Fatalf("%s: %v, and no %q in\n%s", command, err, want, out)
		}
	}
	const verify = "chronik backup verify a --remote-url file://BUCKET"
	c.must("chronik topic create ev -c remote.storage.enable=true; seq 10 | chronik produce ev; chronik backup create a --wait")
	says("chronik topic describe ev", false, `LAST-UPLOADED\s+0\s+\d+\s+9`)
	says("chronik topic alter ev --set remote.storage.enable=false --set remote.log.delete.on.disable=true --dry-run", false, "would lose the records")
	says("CHRONIK_REMOTE_URL= chronik backup verify a", true, "--remote-url is missing")
	says("chronik backup list --remote-url file://BUCKET/topics", true, "no cluster has used")
	says(verify+"/topics", true, "no cluster has used")

	c.must("chronik topic delete ev --execute")
	says("truncate -s 20 BUCKET/topics/*/0/records/*; "+verify, true, `(?s)ev-0: offsets 0 to.*--repair`)
	says("rm BUCKET/topics/*/0/records/*; chronik topic restore ev --from a --as back --wait", true, `restored only in part`)
}

func TestAnOrderNamesAStoreThatHangs(t *testing.T) {
	long.Test(t)
	t.Parallel()
	store := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) { <-t.Context().Done() }))
	t.Cleanup(store.Close)
	c := startNodes(t, 1, "--remote-url", "s3://b?endpoint="+store.URL+"&"+buckettest.Keys(t, "AWS_ACCESS_KEY_ID=k", "AWS_SECRET_ACCESS_KEY=s"))
	if out, err := c.shell("chronik backup create b --timeout 2m"); err == nil || !strings.Contains(out, "the store does not answer") {
		t.Errorf("%v: %s", err, out)
	}
}

// saved reports whether the newest state in a bucket has all records of some topics.
func (c *cluster) saved(ctx context.Context, s objstore.Store, names ...string) bool {
	m, _ := objformat.ManifestOf(ctx, s, objformat.Newest)
	ends, _ := kadm.NewClient(c.client).ListEndOffsets(ctx, names...)
	whole := 0
	for _, t := range m.Topics {
		for p, end := range ends[t.Name] {
			lists := objformat.FolderOf(t.ID, p).Key(objformat.Lists)
			version, _ := objformat.Highest(ctx, s, lists)
			if got, _ := objformat.Get[objformat.Saved](ctx, s, lists+objformat.Numbered(version)); got.List.End != end.Offset {
				return false
			}
		}
		whole += min(len(ends[t.Name]), 1)
	}
	return whole == len(names)
}
