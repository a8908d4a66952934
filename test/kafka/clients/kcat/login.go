package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"regexp"
	"strings"
	"time"
)

// login returns the options with which kcat logs in over TLS; none in a run without TLS.
func login() []string {
	if os.Getenv("SASL_MECHANISM") == "" {
		return nil
	}
	return []string{"-X", "security.protocol=SASL_SSL", "-X", "ssl.ca.location=" + os.Getenv("SSL_CA"), "-X", "sasl.mechanism=" + os.Getenv("SASL_MECHANISM"),
		"-X", "sasl.username=" + os.Getenv("SASL_USERNAME"), "-X", "sasl.password=" + os.Getenv("SASL_PASSWORD")}
}

func (e env) wrongPassword(ctx context.Context) (string, error) {
	return "", e.refused(ctx, "sasl.password=wrong", `(?i)sasl authentication`)
}

func (e env) foreignAuthority(ctx context.Context) (string, error) {
	return "", e.refused(ctx, "ssl.ca.location="+os.Getenv("SSL_FOREIGN_CA"), `(?i)certificate`)
}

// refused connects with a wrong setting: kcat must tell at once that it is not let in, and why.
func (e env) refused(ctx context.Context, setting, why string) error {
	const atOnce = 30 * time.Second // on a busy machine; kcat gives up after five
	ctx, cancel := context.WithTimeout(ctx, atOnce)
	defer cancel()
	var said watched
	cmd := e.command(ctx, "-L", "-X", setting)
	cmd.Stdout, cmd.Stderr = &said, io.MultiWriter(&said, os.Stderr)
	if err := cmd.Run(); err == nil {
		return errors.New("kcat is let in")
	}
	if ctx.Err() != nil || !regexp.MustCompile(why).MatchString(said.String()) {
		return fmt.Errorf("kcat does not tell within %v why it is not let in, but %.1000q", atOnce, said.String())
	}
	return nil
}

// session writes lines by one kcat and reads them by another, while the runner replaces all nodes'
// certificates, kills every node once, and lets the time pass after which both must log in again.
func (e env) session(ctx context.Context) (string, error) {
	topic := e.topic("session")
	if err := e.write(ctx, topic, "none", strings.NewReader(lines(0, 1))); err != nil { // which creates the topic
		return "", err
	}
	over := make(chan error, 1)
	go func() { over <- e.ask(ctx, "/session") }()
	in := &feed{over: over, n: 1}
	written := make(chan error, 1)
	go func() { written <- e.write(ctx, topic, "none", in) }()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	var out watched
	read := e.command(ctx, "-C", "-q", "-E", "-u", "-t", topic, "-p", "0", "-o", "beginning")
	read.Stdout = &out
	if err := read.Start(); err != nil {
		return "", err
	}
	defer func() {
		cancel()
		_ = read.Wait()
	}()
	if err := errors.Join(<-written, in.err); err != nil {
		return "", err
	}
	want := lines(0, in.n)
	return "", poller.Retry(ctx, func() error { return equal(out.String(), want) })
}

// feed is the input of a kcat that writes for a while: a line every few milliseconds, until over
// says how it went.
type feed struct {
	over <-chan error
	n    int
	err  error
}

func (f *feed) Read(b []byte) (int, error) {
	select {
	case f.err = <-f.over:
		return 0, io.EOF
	case <-time.After(5 * time.Millisecond):
		f.n++
		return copy(b, lines(f.n-1, 1)), nil
	}
}
