package table

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/table/iceberg"
	"github.com/chronik-go/chronik/internal/table/source"
)

// Outage is an error that may pass. A writer waits through these, and stops at all others.
type Outage struct {
	// Of names the service, such as "the cluster".
	Of  string
	Err error
}

func (o *Outage) Error() string { return fmt.Sprintf("%s is unavailable: %v", o.Of, o.Err) }

// Unwrap returns the cause.
func (o *Outage) Unwrap() error { return o.Err }

func isOutage(err error) bool {
	_, is := errors.AsType[*Outage](err)
	return is
}

// ClusterError turns an error from reading a topic into an *Outage, unless somebody has to act. nil stays nil.
func ClusterError(topic string, err error) error {
	if errors.Is(err, kerr.TopicAuthorizationFailed) {
		return fmt.Errorf("the user may not read the topic %s (TOPIC_AUTHORIZATION_FAILED): allow it with chronik acl allow USER read --topic %[1]s", topic)
	}
	for _, final := range []error{
		nil, source.ErrNoTopic, source.ErrUnreadable, kerr.SaslAuthenticationFailed, kerr.InvalidTopicException, kerr.UnsupportedVersion,
	} {
		if errors.Is(err, final) {
			return err
		}
	}
	return &Outage{"the cluster", err}
}

const catalogService = "the catalog or its storage"

// catalogError is ClusterError for the catalog and the table's files.
func catalogError(err error) error {
	if err == nil || errors.Is(err, iceberg.ErrRefused) {
		return err
	}
	return &Outage{catalogService, err}
}

const (
	minBackoff = 5 * time.Millisecond
	maxBackoff = 5 * time.Second
	// An outage is reported once it has lasted for reportAfter, and again every reportEvery.
	reportAfter = 2 * time.Second
	reportEvery = time.Minute
	// conflictAttempts is how often a commit is tried against other commits, even if that exhausts a backoff.
	conflictAttempts = 4
)

// backoff paces and reports the retries of one operation.
type backoff struct {
	observer Observer      // nil if the caller reports the outage
	patience time.Duration // how long the outage may last, or 0 for no limit
	since    time.Time     // when the first failed attempt began; zero without an outage
	reported time.Time
	service  string
}

// fail notes a failed attempt, and returns how long to pause.
func (b *backoff) fail(began time.Time, o *Outage) time.Duration {
	if b.since.IsZero() {
		b.since = began
	}
	lasted := time.Since(b.since)
	if b.observer != nil && lasted >= reportAfter && time.Since(b.reported) >= reportEvery {
		b.reported = time.Now()
		b.service = o.Of
		b.observer.Note(fmt.Sprintf("waiting for %s: %v", o.Of, o.Err))
	}
	return min(max(lasted/2, minBackoff), maxBackoff)
}

// exhausted reports whether the outage has lasted too long for another attempt.
func (b *backoff) exhausted() bool {
	return b.patience > 0 && !b.since.IsZero() && time.Since(b.since) >= b.patience
}

func (b *backoff) succeed() {
	if !b.reported.IsZero() {
		b.observer.Note(fmt.Sprintf("%s is back after %v", b.service, time.Since(b.since).Round(time.Second)))
	}
	*b = backoff{observer: b.observer, patience: b.patience}
}

// retry repeats an operation while it fails with an *Outage. When ctx ends or b is exhausted, it returns the last one.
func retry(ctx context.Context, b *backoff, try func() error) error {
	for attempt := 1; ; attempt++ {
		began := time.Now()
		err := try()
		if err == nil {
			b.succeed()
		}
		outage, passes := errors.AsType[*Outage](err)
		if !passes || ctx.Err() != nil {
			return err
		}

		pause := b.fail(began, outage)
		// After a conflict the catalog is working, however long the attempt has taken, and the files are uploaded already.
		givesUp := b.exhausted() && (attempt >= conflictAttempts || !errors.Is(err, iceberg.ErrConflict))
		if givesUp || clock.Sleep(ctx, clock.System{}, pause) != nil {
			return err
		}
	}
}

// retry is like the function retry. Once the writer has loaded a position, it also waits through the catalog's refusals
// for the cluster's Timeout, because a proxy may respond with 404 or 401 while the servers behind it restart.
func (w *writer) retry(ctx context.Context, try func() error) error {
	var since time.Time // of the first of consecutive refusals
	return retry(ctx, w.newBackoff(), func() error {
		err := try()
		refused := errors.Is(err, iceberg.ErrRefused) || errors.Is(err, iceberg.ErrNoTable)
		if !refused || w.takesTurns || !w.base.checkpoint.exists() {
			since = time.Time{}
			return err
		}
		if since.IsZero() {
			since = time.Now()
		}
		if time.Since(since) >= w.Topic.Cluster.Timeout {
			return err
		}
		return &Outage{catalogService, err}
	})
}
