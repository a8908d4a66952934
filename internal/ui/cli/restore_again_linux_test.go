package cli

import (
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/service/backup"
	"github.com/chronik-go/chronik/internal/storage/objformat"
	"github.com/chronik-go/chronik/internal/testutil/long"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

func TestForgottenRestoreFlagsDoNotReturnToAnOldBackup(t *testing.T) {
	long.Test(t)
	bucket := t.TempDir()
	flags := func(dir, restore string) []string {
		return strings.Fields("--kafka-addr=127.0.0.1:0 --admin-addr= --take-over --remote-url=file://" + bucket + " --data-dir=" + dir + " " + restore)
	}
	has := func(pattern string) bool {
		found, _ := filepath.Glob(filepath.Join(bucket, pattern))
		return len(found) > 0
	}

	// onNewDisk runs the bucket's next owner until work returns. All but the first restore the backup monday.
	var epoch int64
	onNewDisk := func(name, again string, work func(t *testing.T)) {
		epoch++
		passed := t.Run(name, func(t *testing.T) {
			single(t, func(c *config.Node) {
				if epoch > 1 {
					c.Remote = config.Remote{Restore: "monday", TakeOver: true, RestoreAgain: again}
				}
				c.Remote.URL = "file://" + bucket
				c.Kafka[config.RemoteTaskInterval] = "1000"
				c.Kafka[config.UploadInterval] = "1000"
				c.Kafka["offsets.topic.num.partitions"] = "1"
			})
			if epoch > 1 {
				ofEpoch := objformat.Numbered(objformat.Owner{Epoch: epoch}.FirstVersion())[:5] + "*"
				poll.Until(t, bound, "the takeover is recorded, and its state is saved", func() bool {
					return has(fmt.Sprintf("owner/restored-%d-*", epoch)) && has("images/"+ofEpoch) && has("topics/*/0/lists/"+ofEpoch)
				})
				if got := must(t, "", "consume", "t", "-e"); got != "monday\n" {
					t.Fatalf("the restored topic has %q", got)
				}
			}
			work(t)
		})
		if !passed {
			t.FailNow()
		}
	}

	onNewDisk("the original", "", func(t *testing.T) {
		must(t, "", "topic", "create", "t", "-p", "1", "-c", "remote.storage.enable=true")
		must(t, "monday\n", "produce", "t")
		must(t, "", "consume", "t", "-g", "readers", "-n", "1")
		must(t, "a-long-enough-password", "user", "create", "ann", "--from", "-")
		must(t, "", "config", "alter", "brokers", "--set", "log.retention.ms=31d")
		must(t, "", "backup", "create", "monday", "--wait")
		must(t, "tuesday\n", "produce", "t")
		must(t, "", "backup", "create", "tuesday", "--wait")
	})
	onNewDisk("a first restore of an old backup", "", func(*testing.T) {})

	again := "" // Nothing has changed since the first restore, so the second needs no override.
	for _, c := range []struct{ command, newer string }{
		{"produce t", "records of t"},
		{"topic create other", "changed topics"},
		{"quota set user:ann produce=1MiB", "changed quotas"},
		{"backup create wednesday --wait", "the backup wednesday"},
	} {
		onNewDisk(c.command, again, func(t *testing.T) {
			must(t, "later\n", strings.Fields(c.command)...)
			args := flags(t.TempDir(), "--restore=monday")
			poll.Until(t, bound, "--check names "+c.newer, func() bool {
				_, _, errs := check(args...)
				return strings.Contains(errs, c.newer)
			})
		})
		again = fmt.Sprint(epoch)
	}

	dir := t.TempDir()
	quiet := slog.New(slog.DiscardHandler)
	for _, forgotten := range []string{"--restore=monday", fmt.Sprint("--restore=monday --restore-again=", epoch-1)} {
		err := starts(t, flags(dir, forgotten), quiet)
		if !errors.Is(err, backup.ErrRestoredBefore) || !strings.Contains(err.Error(), "--restore-again="+again) {
			t.Fatalf("%s: got %v, want a refusal that names the override", forgotten, err)
		}
	}
	if has(fmt.Sprintf("owner/%06d-*", epoch+1)) {
		t.Error("a refused node has claimed the bucket")
	}

	noErrors(t, starts(t, flags(dir, "--restore"), quiet))
	noErrors(t, starts(t, flags(t.TempDir(), "--restore=tuesday"), quiet))
	noErrors(t, starts(t, flags(t.TempDir(), "--restore=monday --restore-again=always"), quiet))
}
