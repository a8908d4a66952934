package profile

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"time"
)

const (
	loginSuffix = ".login"
	lockSuffix  = ".lock"
	// lockWait is longer than any holder of the lock waits for the identity provider.
	lockWait  = 30 * time.Second
	lockPause = 20 * time.Millisecond
)

// LoginFile holds the tokens of a profile. They have their own file, so that nothing that shows or edits a profile
// touches them. Only one LoginFile of a profile is open at a time, in all processes.
type LoginFile struct {
	path string
	lock *os.File
}

func loginPath(name string) (string, error) {
	path, err := pathOf(name)
	return strings.TrimSuffix(path, suffix) + loginSuffix, err
}

// HasLogin reports whether chronik login has set up a profile. That stays true after a logout.
func HasLogin(name string) bool {
	path, err := loginPath(name)
	if err == nil {
		_, err = os.Stat(path)
	}
	return err == nil
}

// OpenLogin waits for exclusive access to the tokens of a profile. The caller must close the result.
func OpenLogin(ctx context.Context, name string) (*LoginFile, error) {
	path, err := loginPath(name)
	if err != nil {
		return nil, err
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return nil, err
	}
	// The lock is on a separate file that is never removed, because each write replaces the file with the tokens.
	lock, err := os.OpenFile(path+lockSuffix, os.O_RDWR|os.O_CREATE, 0o600)
	if err != nil {
		return nil, err
	}
	if err := awaitLock(ctx, lock); err != nil {
		return nil, errors.Join(fmt.Errorf("locking %s: %w", lock.Name(), err), lock.Close())
	}
	return &LoginFile{path: path, lock: lock}, nil
}

func awaitLock(ctx context.Context, f *os.File) error {
	ctx, cancel := context.WithTimeoutCause(ctx, lockWait, errors.New("another chronik command holds the lock: resume or end it"))
	defer cancel()
	for {
		if locked, err := tryLock(f); locked || err != nil {
			return err
		}
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-time.After(lockPause):
		}
	}
}

// Close releases the lock.
func (f *LoginFile) Close() error { return f.lock.Close() }

// Read decodes the file's JSON into login. It rejects a file to which other users have access.
func (f *LoginFile) Read(login any) error {
	info, err := os.Stat(f.path)
	if err != nil {
		return err
	}
	if runtime.GOOS != "windows" && info.Mode()&0o066 != 0 {
		return fmt.Errorf("other users have access to your tokens: chmod 600 %q", f.path)
	}
	raw, err := os.ReadFile(f.path)
	if err != nil {
		return err
	}
	if err := json.Unmarshal(raw, login); err != nil {
		return fmt.Errorf("%s is corrupt (%w): delete it, and run chronik login URL", f.path, err)
	}
	return nil
}

// Write replaces the file atomically with login as JSON.
func (f *LoginFile) Write(login any) error {
	raw, err := json.Marshal(login)
	if err != nil {
		return err
	}
	return replace(f.path, raw)
}

func deleteLogin(name string) error {
	if !HasLogin(name) {
		return nil
	}
	f, err := OpenLogin(context.Background(), name)
	if err != nil {
		return err
	}
	defer f.Close()
	return os.Remove(f.path)
}
