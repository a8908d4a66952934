package daemon

import (
	"log/slog"
	"net"
	"path/filepath"
	"testing"
	"time"
)

// A node that waits for others for long has started, for its service manager, and goes on saying
// what it waits for.
func TestServiceManagerIsNotKeptWaitingForOtherNodes(t *testing.T) {
	path := filepath.Join(t.TempDir(), "notify")
	manager, err := net.ListenPacket("unixgram", path)
	if err != nil {
		t.Fatal(err)
	}
	defer manager.Close()
	if err := manager.SetReadDeadline(time.Now().Add(bound)); err != nil {
		t.Fatal(err)
	}

	s := &supervisor{socket: path, log: slog.New(slog.DiscardHandler)}
	stop := s.follow(func() string { return "peers" }, time.Millisecond)
	defer stop()

	message := make([]byte, 4096)
	for _, want := range []string{"STATUS=waiting for peers", "READY=1"} {
		n, _, err := manager.ReadFrom(message)
		if err != nil || string(message[:n]) != want {
			t.Fatalf("got %q (%v), want %q", message[:n], err, want)
		}
	}
}
