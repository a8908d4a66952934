package node

import (
	"bytes"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

type fullDisk struct{}

func (fullDisk) Write([]byte) (int, error) { return 0, errors.New("no space left") }

func TestAnAuditEntryThatCannotBeWrittenGoesToTheServerLog(t *testing.T) {
	var file, server bytes.Buffer
	serverLog := slog.New(slog.NewTextHandler(&server, &slog.HandlerOptions{Level: slog.LevelError}))

	slog.New(withFallback{slog.NewTextHandler(&file, nil), serverLog}).Info("a group was deleted", "by", "User:ann")
	if file.Len() == 0 || server.Len() > 0 {
		t.Errorf("the file has %q, and the server log %q", &file, &server)
	}

	slog.New(withFallback{slog.NewTextHandler(fullDisk{}, nil), serverLog}).Info("a group was deleted", "by", "User:ann")
	if !strings.Contains(server.String(), `level=ERROR msg="a group was deleted" by=User:ann audit_log_error="no space left"`) {
		t.Errorf("the server log has %q", &server)
	}
}

// hungDisk blocks each call until it is closed.
type hungDisk chan struct{}

func (d hungDisk) Write(p []byte) (int, error) { return len(p), d.Sync() }
func (d hungDisk) Close() error                { return nil }

func (d hungDisk) Sync() error {
	<-d
	return nil
}

func TestAHungAuditLogHoldsUpNoRequestForLong(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var server bytes.Buffer
		disk := make(hungDisk)
		file := &auditFile{file: disk, clock: clock.System{}, patience: auditPatience}
		file.opened.Store(true)
		log := slog.New(withFallback{slog.NewTextHandler(file, nil), slog.New(slog.NewTextHandler(&server, nil))})

		began := time.Now()
		log.Info("first")
		log.Info("second")
		if err := file.sync(); err == nil || time.Since(began) != auditPatience || len(file.notes()) != 1 {
			t.Errorf("after %v the sync returns %v, and the notes are %v", time.Since(began), err, file.notes())
		}

		close(disk)
		synctest.Wait()
		log.Info("third")
		if got := server.String(); strings.Count(got, "\n") != 2 || !strings.Contains(got, "second") || len(file.notes()) > 0 {
			t.Errorf("the notes are %v, and the server log has %q", file.notes(), got)
		}
	})
}

func TestAnAuditLogThatDoesNotOpenIsUsedOnceItDoes(t *testing.T) {
	pipe := filepath.Join(t.TempDir(), "audit")
	if err := syscall.Mkfifo(pipe, 0o600); err != nil {
		t.Fatal(err)
	}

	file := &auditFile{path: pipe, clock: clock.System{}, patience: 100 * time.Millisecond}
	if err := file.open(); !errors.Is(err, errAuditHangs) || len(file.notes()) != 1 {
		t.Fatalf("opening returns %v, and the notes are %v", err, file.notes())
	}

	reader, err := os.Open(pipe)
	if err != nil {
		t.Fatal(err)
	}
	defer reader.Close()
	defer file.close()
	poll.Every(time.Millisecond).For(time.Minute).NoError(t, func() error {
		_, err := file.Write([]byte("entry\n"))
		return errors.Join(err, file.sync())
	})
}

func TestAnAuditLogIsOpenedAgainAfterAFailure(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "absent")
	file := &auditFile{path: filepath.Join(dir, "audit"), clock: clock.System{}, patience: time.Minute}
	defer file.close()
	if _, err := file.Write([]byte("first\n")); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the first write returns %v", err)
	}

	made := os.Mkdir(dir, 0o700)
	_, err := file.Write([]byte("second\n"))
	if err := errors.Join(made, err); err != nil {
		t.Error(err)
	}
}
