package main

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/chronik-go/chronik/test/support/harness"
)

// orderLines is the number of lines that a kcat of the case "order" writes: more than a server
// takes before it must hold its client up.
const orderLines = 100_000

// order has kcat write as fast as it can as it does by default, without sequences and with as many
// requests under way as it likes, to one partition: every line is stored once, in its place, also
// where kcat may not send anything again. The cluster is of its own, as no leader may be killed
// meanwhile: requests in flight would then come again in any order, with every server.
func (e env) order(ctx context.Context) (_ string, err error) {
	if server := os.Getenv("SERVER"); server != "" { // else it is a peer's, where no leader is killed
		dir := filepath.Join(os.Getenv("WORK"), "order")
		if err := os.MkdirAll(dir, 0o755); err != nil {
			return "", err
		}
		c, err := harness.New(server, dir, 3)
		if err != nil {
			return "", err
		}
		defer c.Stop()
		if err := c.Start(ctx); err != nil {
			return "", err
		}
		e.bootstrap = strings.Join(c.Brokers(), ",")
	}
	for _, retries := range []string{"2147483647", "0"} {
		if err := e.inOrder(ctx, e.topic("order-"+retries), "retries="+retries); err != nil {
			return "", fmt.Errorf("with retries=%s: %w", retries, err)
		}
	}
	return "", nil
}

func (e env) inOrder(ctx context.Context, topic, setting string) error {
	in, out, err := os.Pipe()
	if err != nil {
		return err
	}
	line := func(i int) string { return fmt.Sprintf("%d %1000s\n", i, "") }
	fed := make(chan error, 1)
	go func() {
		w := bufio.NewWriter(out)
		var err error
		for i := 0; i < orderLines && err == nil; i++ {
			_, err = w.WriteString(line(i))
		}
		fed <- errors.Join(err, w.Flush(), out.Close())
	}()
	produce := e.command(ctx, "-P", "-t", topic, "-p", "0", "-X", setting)
	produce.Stdin = in
	err = produce.Run()
	in.Close() // a writer that is still there gets an error
	if err := errors.Join(err, <-fed); err != nil {
		return fmt.Errorf("kcat -P: %w", err)
	}
	consume := e.command(ctx, "-C", "-q", "-E", "-e", "-t", topic, "-p", "0", "-o", "beginning")
	got, err := consume.StdoutPipe()
	if err != nil {
		return err
	}
	if err := consume.Start(); err != nil {
		return err
	}
	n, wrong := 0, error(nil)
	for lines := bufio.NewScanner(got); lines.Scan(); n++ {
		if want := line(n); wrong == nil && lines.Text()+"\n" != want {
			wrong = fmt.Errorf("line %.10q is at offset %d", lines.Text(), n)
		}
	}
	if err := errors.Join(wrong, consume.Wait()); err != nil {
		return err
	}
	if n != orderLines {
		return fmt.Errorf("%d lines of %d", n, orderLines)
	}
	return nil
}
