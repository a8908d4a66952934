package session

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"syscall"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kgo"
)

const (
	// reachPause is the time between connection attempts. After sayWaiting, the command prints that it is waiting.
	reachPause = 200 * time.Millisecond
	sayWaiting = 2 * time.Second
)

// reason returns the innermost reason of a failed connection: "connection refused".
func reason(err error) string {
	var errno syscall.Errno
	var dns *net.DNSError
	var rejected *tls.CertificateVerificationError
	switch {
	case errors.Is(err, errTurnedAway):
		return errTurnedAway.Error()
	case errors.As(err, &errno):
		return errno.Error()
	case errors.As(err, &dns):
		return dns.Err
	case errors.As(err, &rejected):
		return rejected.Error()
	}
	return err.Error()
}

// reach waits until a broker responds or ctx ends. It retries connection errors that are expected while a
// cluster starts.
func (o *Options) reach(ctx context.Context, cl *kgo.Client, d *dialer, errs io.Writer) error {
	for began, said := time.Now(), false; ; {
		err := ping(ctx, cl)
		if _, closed := errors.AsType[*kgo.ErrFirstReadEOF](err); closed {
			err = ping(ctx, cl) // the node may have been at its limit of connections until just now
		}
		if err == nil || ctx.Err() == nil && !IsTransient(err) {
			return err
		}
		if !said && ctx.Err() == nil && time.Since(began) > sayWaiting {
			said = true
			fmt.Fprintf(errs, "waiting for a broker (%s)\n", d)
		}
		select {
		case <-ctx.Done():
			return err
		case <-time.After(reachPause):
		}
	}
}

// ping is like the client's Ping, but returns when ctx ends. Ping itself keeps waiting for a broker that accepts
// connections and does not respond.
func ping(ctx context.Context, cl *kgo.Client) error {
	answered := make(chan error, 1)
	go func() { answered <- cl.Ping(ctx) }()
	select {
	case err := <-answered:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// IsTransient reports whether a connection error may be transient. The server or its machine may still be starting, and its
// DNS name may not exist yet.
func IsTransient(err error) bool {
	if _, closed := errors.AsType[*kgo.ErrFirstReadEOF](err); closed {
		return false
	}
	var op *net.OpError
	return errors.As(err, &op) && op.Op == "dial" || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, io.EOF) || kerr.IsRetriable(err)
}

// explain returns the cause and a suggested action after the last attempt to reach the cluster has failed.
func (o *Options) explain(ctx context.Context, err error, d *dialer) error {
	if o.Kerberos != nil {
		if explained := o.explainKerberos(err); explained != nil {
			return explained
		}
	}
	if errors.Is(err, kerr.UnsupportedSaslMechanism) {
		return err // logIn tries the next mechanism.
	}
	if o.Token != nil && errors.Is(err, kerr.IllegalSaslState) {
		return fmt.Errorf("%s accepts no tokens: give the address of a sasl_ssl:// listener with --brokers", o.Brokers)
	}
	if errors.Is(err, kerr.SaslAuthenticationFailed) {
		if o.Token != nil {
			return o.tokenRejected(ctx)
		}
		return fmt.Errorf("authentication failed: %s refuses the user %q. Check that the user exists, and that the "+
			"password in %s is correct", o.Brokers, o.User, o.PasswordFile)
	}
	if _, closed := errors.AsType[*kgo.ErrFirstReadEOF](err); closed {
		if d.Secure != nil && len(d.Secure.Certificates) > 0 {
			return fmt.Errorf("%s closes the connection without a response: your certificate may have been revoked (an "+
				"administrator can check with chronik cert revoked), or the listener requires SASL authentication (--user and "+
				"--password-file, --token-file, --kerberos, or chronik login), or it has no TLS and --certs-dir is set", o.Brokers)
		}
		return fmt.Errorf("%s closes the connection without a response: it requires TLS (--certs-dir) or SASL "+
			"authentication (--user and --password-file, --token-file, --kerberos, or chronik login), or it has no TLS and --certs-dir is set", o.Brokers)
	}
	why := d.String()
	if why == "" && !errors.Is(err, context.DeadlineExceeded) {
		why = reason(err)
	}
	if errors.Is(err, context.Canceled) {
		return fmt.Errorf("stopped before %s has answered (%s)", o.Brokers, why)
	}
	if !errors.Is(err, context.DeadlineExceeded) && !IsTransient(err) {
		return fmt.Errorf("connecting to %s: %s", o.Brokers, why)
	}
	return o.unreachable(why)
}

// unreachable is the error after --timeout.
func (o *Options) unreachable(why string) error {
	if why != "" {
		why = " (" + why + ")"
	}
	return fmt.Errorf("no answer from %s within %v%s: is a server running there? Set its address with --brokers or "+
		"%s, or wait longer with --timeout", o.Brokers, o.ResponseTimeout, why, BrokersVariable)
}
