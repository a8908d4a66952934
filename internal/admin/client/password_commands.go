package client

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/storage/notation"
)

// ErrNoPasswordCommands is the error of a cluster that changes passwords only through Kafka's API.
var ErrNoPasswordCommands = errors.New("this needs Chronik 0.9.0 or later on all nodes")

// ChangePassword sends a command, which has no password in it. With dry it only asks whether the cluster would accept it.
func (s *Cluster) ChangePassword(ctx context.Context, cmd adminapi.PasswordCommand, dry bool) error {
	req := kmsg.NewPtrIncrementalAlterConfigsRequest()
	req.ValidateOnly = dry
	result, err := sendTagged[adminapi.PasswordResult](ctx, s, req, adminapi.PasswordChangeTag, cmd, ErrNoPasswordCommands)
	switch {
	case err != nil || result.Code == 0:
		return err
	case result.Code == kerr.UnsupportedVersion.Code:
		return fmt.Errorf("%w: %s", ErrNoPasswordCommands, result.Error)
	}

	err = ResponseError(result.Code, &result.Error)
	if result.SuperOnly {
		err = SuperOnly{err}
	}
	return Needing(fmt.Errorf("user %s: %w", User{User: cmd.User}.Typed(), err), OnCluster(auth.Alter))
}

// NewCredentials returns the credentials of a password for both mechanisms, because some clients lack the stronger one.
func NewCredentials(password string) (all []adminapi.Credential, err error) {
	for _, m := range []auth.Mechanism{auth.SCRAM256, auth.SCRAM512} {
		c, err := auth.NewCredential(m, password, userIterations)
		if err != nil {
			return nil, err
		}
		all = append(all, wireCredential(m, c))
	}
	return all, nil
}

// WithSaltsOf returns the credentials of a password for the salts that a user has now, and the ClientKey for the
// strongest. Both are nil if the user does not exist, or if the client may not change its password.
func (s *Cluster) WithSaltsOf(ctx context.Context, user, password string) (all []adminapi.Credential, clientKey []byte, err error) {
	stored, err := s.askPassword(ctx, user, adminapi.PasswordQuery{})
	if err != nil {
		return nil, nil, err
	}

	for _, salt := range stored { // The strongest mechanism comes last.
		m := auth.Mechanism(salt.Mechanism)
		c, key, err := auth.DeriveCredential(m, password, salt.Salt, salt.Iterations)
		if err != nil {
			return nil, nil, err
		}
		all = append(all, wireCredential(m, c))
		clientKey = key
	}
	return all, clientKey, nil
}

func wireCredential(m auth.Mechanism, c *auth.Credential) adminapi.Credential {
	return adminapi.Credential{Mechanism: m, Salt: c.Salt, Iterations: c.Iterations, StoredKey: c.StoredKey, ServerKey: c.ServerKey}
}

// Deadline reads a time in the future, or a duration from now, to the second. An empty text is the zero time.
func (s *Cluster) Deadline(text string) (time.Time, error) {
	if text == "" {
		return time.Time{}, nil
	}

	now := s.now()
	at, _, isTime := notation.ParseTime(strings.TrimSpace(text), now)
	if !isTime {
		wait, err := config.ParseDuration(text)
		if err != nil {
			return time.Time{}, fmt.Errorf("%.64q is neither a duration such as 36h or 7d, nor a time such as 2030-01-31T18:00", text)
		}
		at = now.Add(wait)
	}

	at = at.Truncate(time.Second)
	if !at.After(now) {
		return time.Time{}, fmt.Errorf("%.64q is not in the future", text)
	}
	return at, nil
}
