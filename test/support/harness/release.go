package harness

import (
	"archive/tar"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
)

// Release is a source tree whose commands are built without cgo, like released ones.
type Release struct {
	Commit string // the full hash, or empty for this checkout
	Tree   string // the directory with the source
	Server string // the path of chronik-server; the other commands are beside it
}

// BuildCheckout builds the commands of this checkout into the empty directory dir.
func BuildCheckout(dir string) (Release, error) {
	root, err := InModule(".")
	if err != nil {
		return Release{}, err
	}
	server, err := buildCommands(root, dir)
	return Release{Tree: root, Server: server}, err
}

// BuildCommit builds the commands of a commit in the repository's history. The source and the commands stay in the
// temporary directory for the next run, because a commit never changes.
func BuildCommit(commit string) (Release, error) {
	root, err := InModule(".")
	if err != nil {
		return Release{}, err
	}
	hash, err := Output(exec.Command("git", "-C", root, "rev-parse", "--verify", "--quiet", commit+"^{commit}"))
	if err != nil {
		return Release{}, fmt.Errorf("commit %s is not in this clone (fetch it with git fetch --unshallow, or clone without --depth): %w", commit, err)
	}
	hash = strings.TrimSpace(hash)

	dir := filepath.Join(os.TempDir(), "chronik-release-"+hash[:12])
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return Release{}, err
	}
	lock, err := os.OpenFile(filepath.Join(dir, "LOCK"), os.O_CREATE|os.O_RDWR, 0o644)
	if err != nil {
		return Release{}, err
	}
	defer lock.Close() // unlocks
	if err := syscall.Flock(int(lock.Fd()), syscall.LOCK_EX); err != nil {
		return Release{}, fmt.Errorf("%s: %w", lock.Name(), err)
	}

	tree := filepath.Join(dir, "tree")
	if err := exportCommit(root, hash, tree); err != nil {
		return Release{}, err
	}
	server, err := buildCommands(tree, filepath.Join(dir, "bin"))
	return Release{Commit: hash, Tree: tree, Server: server}, err
}

// exportCommit writes the files of a commit to the directory tree, unless it exists. It appears only when complete.
func exportCommit(repository, commit, tree string) error {
	if _, err := os.Stat(tree); !errors.Is(err, os.ErrNotExist) {
		return err
	}
	archive, err := Output(exec.Command("git", "-C", repository, "archive", "--format=tar", commit))
	if err != nil {
		return err
	}

	part := tree + ".part"
	if err := os.RemoveAll(part); err != nil {
		return err
	}
	if err := Unpack(strings.NewReader(archive), part); err != nil {
		return err
	}
	return os.Rename(part, tree)
}

// buildCommands replaces dir with the commands of a source tree, unless it has them. It returns the server's path.
func buildCommands(tree, dir string) (string, error) {
	server := filepath.Join(dir, "chronik-server")
	if _, err := os.Stat(server); err == nil {
		return server, nil
	}

	part := dir + ".part"
	defer os.RemoveAll(part)
	if err := GoBuild(tree, "-o", part+string(filepath.Separator), "./cmd/..."); err != nil {
		return "", err
	}
	if err := os.RemoveAll(dir); err != nil {
		return "", err
	}
	return server, os.Rename(part, dir)
}

// GoBuild runs "go build" in the source tree of a Release, with the same settings as for its commands.
func GoBuild(tree string, args ...string) error {
	cmd := exec.Command("go", append([]string{"build", "-buildvcs=false", "-trimpath"}, args...)...)
	cmd.Dir = tree
	cmd.Env = append(os.Environ(), "CGO_ENABLED=0", "PWD="+tree)
	_, err := Output(cmd)
	return err
}

// Unpack writes the directories and files of a tar archive into dir.
func Unpack(archive io.Reader, dir string) error {
	for r := tar.NewReader(archive); ; {
		h, err := r.Next()
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return fmt.Errorf("reading an archive: %w", err)
		}
		path := filepath.Join(dir, filepath.FromSlash(h.Name))
		switch h.Typeflag {
		case tar.TypeDir:
			err = os.MkdirAll(path, 0o755)
		case tar.TypeReg:
			var b []byte
			if b, err = io.ReadAll(r); err == nil {
				err = errors.Join(os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, b, h.FileInfo().Mode().Perm()))
			}
		}
		if err != nil {
			return err
		}
	}
}
