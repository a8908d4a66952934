package node

import (
	"bytes"
	"errors"
	"log/slog"
	"strings"
	"testing"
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
