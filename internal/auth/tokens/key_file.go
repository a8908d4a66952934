package tokens

import (
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/config"
)

// keyFile keeps an issuer's public keys across restarts. It is only a cache, so a node starts without it, and
// backups leave it out.
type keyFile struct {
	fs          vfs.FS
	path        string
	issuer, url string
	maxAge      time.Duration
}

// storedKeys is the content of a keyFile.
type storedKeys struct {
	Issuer    string          `json:"issuer"` // It is for people who read the file.
	Refreshed time.Time       `json:"refreshed"`
	Set       json.RawMessage `json:"jwks"`
	// Checksum also covers the configured issuer and URL. The URL is not stored, because it may contain a secret.
	Checksum string `json:"sha256"`
}

func newKeyFile(fsys vfs.FS, dir string, of config.ServiceIssuer, maxAge time.Duration) *keyFile {
	hash := sha256.Sum256([]byte(of.Issuer))
	path := filepath.Join(dir, fmt.Sprintf("jwks-%x.json", hash[:8]))
	return &keyFile{fs: fsys, path: path, issuer: of.Issuer, url: of.KeysURL, maxAge: maxAge}
}

func (f *keyFile) checksum(stored storedKeys) string {
	covered := fmt.Appendf(nil, "%q %q %d %s", f.issuer, f.url, stored.Refreshed.UnixNano(), stored.Set)
	return fmt.Sprintf("%x", sha256.Sum256(covered))
}

// read returns the keys and the end of their use. The error matches fs.ErrNotExist if none are stored.
func (f *keyFile) read(now time.Time) (keys *keySet, expires time.Time, err error) {
	text, err := vfs.ReadFile(f.fs, f.path, 2*maxDocument)
	if err != nil {
		return nil, time.Time{}, err
	}

	var stored storedKeys
	err = json.Unmarshal(text, &stored)
	if err != nil || stored.Checksum != f.checksum(stored) {
		return nil, time.Time{}, errors.New("they come from another URL, or the file is corrupt")
	}

	age := now.Sub(stored.Refreshed).Abs() // A clock that was ahead must not extend their use.
	if age >= f.maxAge {
		return nil, time.Time{}, fmt.Errorf("their last refresh at %s is not within %s", stored.Refreshed.Format(time.RFC3339), config.OAuthCacheAge)
	}

	keys, err = parseKeys(stored.Set)
	return keys, now.Add(f.maxAge - age), err
}

// write replaces the stored keys durably. If it can't, it removes them, because the provider may have withdrawn one.
func (f *keyFile) write(keys *keySet, now time.Time) error {
	text, err := f.encode(keys, now)
	if err == nil {
		err = vfs.WriteFileAtomic(f.fs, f.path, text)
	}
	if err != nil {
		f.remove()
	}
	return err
}

func (f *keyFile) encode(keys *keySet, now time.Time) ([]byte, error) {
	set, err := json.Marshal(map[string]any{"keys": keys.all})
	if err != nil {
		return nil, err
	}

	stored := storedKeys{Issuer: f.issuer, Refreshed: now.UTC(), Set: set}
	stored.Checksum = f.checksum(stored)
	return json.Marshal(stored)
}

// remove deletes the file if it can. A file that remains still expires.
func (f *keyFile) remove() { _ = f.fs.Remove(f.path) }
