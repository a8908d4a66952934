package node

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"time"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/base/inputs"
	"github.com/chronik-go/chronik/internal/cluster/controller"
	"github.com/chronik-go/chronik/internal/config/charset"
)

const (
	// firstUsersWait is how long a node waits for the cluster's first users before it serves
	// clients without them.
	firstUsersWait = 10 * time.Second
	// firstUsersPause is the time between two attempts to create them.
	firstUsersPause = time.Second
)

// createFirstUsers creates the users in --bootstrap-user-file, unless the cluster has created such users before. It
// keeps retrying in the background if the cluster can't store them yet, because not all nodes are up.
func (n *Node) createFirstUsers(c *Core) error {
	if n.cfg.BootstrapUserFile == "" {
		return nil
	}
	logins, err := n.bootstrapLogins()
	if img := c.metadata.Image(); img.HasFirstUsers {
		if err == nil { // the file is no longer needed, and may be gone
			n.wg.Go(func() { n.warnOfOldPasswords(logins, img.Users) })
		}
		return nil
	}
	if err != nil {
		return err
	}
	users, err := firstUsers(logins)
	if err != nil {
		return err
	}
	done := make(chan struct{})
	n.wg.Go(func() {
		defer close(done)
		for attempt := 1; ; attempt++ {
			err := c.controller.CreateFirstUsers(n.ctx, users)
			switch {
			case err == nil:
				for _, l := range logins {
					n.audit.Changed("an administrator was created from --bootstrap-user-file", "user", l.name, "file", n.cfg.BootstrapUserFile)
				}
				return
			case n.ctx.Err() != nil:
				return
			case errors.Is(err, controller.ErrInvalidRequest), errors.Is(err, controller.ErrPolicy):
				n.log.Error("the first users can't be created", "file", n.cfg.BootstrapUserFile, "error", err)
				return
			case attempt == 1:
				n.log.Warn("could not create the bootstrap users; retrying", "error", err)
			}
			pause(n.ctx, firstUsersPause)
		}
	})
	wait, cancel := context.WithTimeout(n.ctx, firstUsersWait)
	defer cancel()
	select {
	case <-done:
	case <-wait.Done():
	}
	return nil
}

// pause waits for d, or until ctx ends.
func pause(ctx context.Context, d time.Duration) { _ = clock.Sleep(ctx, clock.System{}, d) }

// warnOfOldPasswords names the users in --bootstrap-user-file whose password there is not valid.
// The file creates users once, so a change of it has no effect.
func (n *Node) warnOfOldPasswords(logins []login, users *auth.Users) {
	for _, l := range logins {
		if n.ctx.Err() == nil && auth.CheckPassword(l.name, l.password, users) != nil {
			n.log.Warn("--bootstrap-user-file has no effect: it created the cluster's first users, and this one has another password since, or was deleted. "+
				"A super user changes passwords with: chronik user create NAME --from FILE --execute", "user", l.name, "file", n.cfg.BootstrapUserFile)
		}
	}
}

// login is a line of --bootstrap-user-file.
type login struct{ name, password string }

// bootstrapFile has the result of reading --bootstrap-user-file. That is done once, because it may be a pipe.
type bootstrapFile struct {
	once   sync.Once
	logins []login
	err    error
}

func (n *Node) bootstrapLogins() ([]login, error) {
	f := &n.logins
	f.once.Do(func() { f.logins, f.err = readLogins(n.cfg.BootstrapUserFile) })
	return f.logins, f.err
}

// readLogins reads a file of NAME:PASSWORD lines. Errors show no text that may be a password.
func readLogins(path string) (logins []login, err error) {
	raw, err := inputs.ReadSettings(path)
	if err != nil {
		return nil, fmt.Errorf("--bootstrap-user-file: %w", err)
	}
	text, err := charset.Text(raw)
	if err != nil {
		return nil, fmt.Errorf("--bootstrap-user-file %s: %w", path, err)
	}
	line := 0
	for l := range strings.Lines(text) {
		line++
		l = strings.TrimRight(l, "\r\n")
		if l == "" || strings.HasPrefix(l, "#") {
			continue
		}
		name, password, ok := strings.Cut(l, ":")
		if !ok || password == "" || auth.CheckUserName(name) != nil {
			return nil, fmt.Errorf("--bootstrap-user-file %s: line %d is not NAME:PASSWORD", path, line)
		}
		logins = append(logins, login{name, password})
	}
	if len(logins) == 0 {
		return nil, fmt.Errorf("--bootstrap-user-file %s: it has no line NAME:PASSWORD", path)
	}
	return logins, nil
}

// firstUsers returns the changes that create users.
func firstUsers(logins []login) (changes []auth.UserChange, err error) {
	for _, l := range logins {
		for _, m := range []auth.Mechanism{auth.SCRAM256, auth.SCRAM512} {
			c, err := auth.NewCredential(m, l.password, auth.MinIterations)
			if err != nil {
				return nil, fmt.Errorf("--bootstrap-user-file: the user %s: %w", l.name, err)
			}
			changes = append(changes, auth.UserChange{User: l.name, Mechanism: m, Credential: c})
		}
	}
	return changes, nil
}
