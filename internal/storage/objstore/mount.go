package objstore

import (
	"context"
	"fmt"
	"time"
)

// mount is a Store in a directory whose file system may hang, as NFS does without its server. Nothing
// interrupts such a system call. So each request runs in a goroutine that its caller may leave
// behind, and that ends when the file system answers.
type mount struct {
	dir directory
	// running is a semaphore for these goroutines. It limits the threads that a hung mount can block.
	running chan struct{}
}

const (
	maxMountRequests = 128
	// checkTimeout bounds CheckDirectory.
	checkTimeout = 5 * time.Second
)

func newMount(path string) *mount {
	return &mount{dir: directory(path), running: make(chan struct{}, maxMountRequests)}
}

// CheckDirectory returns an error if s is a directory that does not exist, or hangs. It sends no
// request to other stores, and s may be nil.
func CheckDirectory(s Store) error {
	m, ok := s.(*mount)
	if !ok {
		return nil
	}
	ctx, cancel := context.WithTimeout(context.Background(), checkTimeout)
	defer cancel()
	return m.run(ctx, m.dir.exists)
}

// run waits for a request until ctx ends. After an error the request may still be running, so the
// caller must not read its results.
func (m *mount) run(ctx context.Context, request func() error) error {
	select {
	case m.running <- struct{}{}:
	case <-ctx.Done():
		return m.unanswered(ctx)
	}
	done := make(chan error, 1)
	go func() {
		done <- request()
		<-m.running
	}()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return m.unanswered(ctx)
	}
}

func (m *mount) unanswered(ctx context.Context) error {
	return fmt.Errorf("no answer from the directory %s (%w): check its mount", m.dir, ctx.Err())
}

// Put implements Store.
func (m *mount) Put(ctx context.Context, key string, data []byte) error {
	body := &borrowedBody{data: data}
	defer body.Close()
	size := int64(len(data))
	return m.run(ctx, func() error { return m.dir.put(key, body, size) })
}

// Get implements Store.
func (m *mount) Get(ctx context.Context, key string, from, size int64) ([]byte, error) {
	var data []byte
	err := m.run(ctx, func() (err error) {
		data, err = m.dir.get(key, from, size)
		return err
	})
	if err != nil {
		return nil, err
	}
	return data, nil
}

// Delete implements Store.
func (m *mount) Delete(ctx context.Context, key string) error {
	return m.run(ctx, func() error { return m.dir.remove(key) })
}

// List implements Store, with a single page.
func (m *mount) List(ctx context.Context, folder, _ string) ([]string, string, error) {
	var names []string
	err := m.run(ctx, func() (err error) {
		names, err = m.dir.list(folder)
		return err
	})
	if err != nil {
		return nil, "", err
	}
	return names, "", nil
}
