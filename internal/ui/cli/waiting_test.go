package cli

import (
	"bufio"
	"context"
	"io"
	"net"
	"strings"
	"sync"
	"testing"

	"github.com/chronik-go/chronik/internal/testutil/long"
)

// saysWhileRunning runs a command until it has printed a line to standard error, and reports whether it did.
func saysWhileRunning(ctx context.Context, command, line string) (said bool) {
	ctx, cancel := context.WithTimeout(ctx, bound)
	defer cancel()
	r, w := io.Pipe()
	root := rootCommand()
	root.SetArgs(strings.Fields(command))
	root.SetErr(w)
	go func() { w.CloseWithError(root.ExecuteContext(ctx)) }()
	for lines := bufio.NewScanner(r); lines.Scan(); {
		if lines.Text() == line {
			said = true
			cancel()
		}
	}
	return said
}

func TestCommandsSayWhatTheyWaitFor(t *testing.T) {
	long.Test(t)
	single(t)
	must(t, "", "topic", "create", "empty")
	silent, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer silent.Close()
	addr := silent.Addr().String()
	var all sync.WaitGroup
	for command, want := range map[string]string{
		"consume empty":                        "records in empty",
		"consume empty -g g":                   "records in empty",
		"consume empty --share s --ack accept": "records in empty",
		"schema list --registry " + addr:       "the schema registry at " + addr,
		"ready --admin-addr " + addr:           addr + " to respond",
	} {
		all.Go(func() {
			if !saysWhileRunning(t.Context(), command+" --timeout "+bound.String(), "waiting for "+want) {
				t.Errorf("%s does not say that it waits for %s", command, want)
			}
		})
	}
	all.Wait()
}
