// Package objstore is the object storage client. It supports S3, Google Cloud Storage, Azure Blob
// Storage and a directory.
//
// It requires only that writes are atomic, and that reads and listings reflect every acknowledged
// write. It uses no conditional writes and no multipart uploads.
//
// A folder is a key prefix that ends with a slash. A dialect is the part of the HTTP protocol that differs between
// vendors.
package objstore

import (
	"context"
	"errors"
)

// Store holds objects below one prefix. Keys are relative paths in UTF-8, without the elements "." and "..".
// Implementations are safe for concurrent use.
type Store interface {
	// Put stores an object durably, and keeps no reference to data. After an error the object may
	// appear nevertheless, also later.
	Put(ctx context.Context, key string, data []byte) error
	// Get returns size bytes of an object from a position on. With size Whole it returns all bytes.
	Get(ctx context.Context, key string, from, size int64) ([]byte, error)
	// Delete removes an object. It is not an error if there is none.
	Delete(ctx context.Context, key string) error
	// List returns a page of the names in a folder, ascending. The folder and the names of folders in it end with a
	// slash. page is a continuation token, which is empty for the first page. next is the token of the following page,
	// or empty after the last page.
	List(ctx context.Context, folder, page string) (names []string, next string, err error)
}

// Whole is the size with which Get returns a whole object.
const Whole = -1

var (
	// ErrMissing says that the bucket exists, and lacks the object.
	ErrMissing = errors.New("the object does not exist")
	// ErrBusy says that the store asks for fewer requests.
	ErrBusy = errors.New("the store throttles requests")
	// ErrRefused means that the request will keep failing until an operator intervenes, so it is not
	// retried.
	ErrRefused = errors.New("the store refuses the request")
)

// DeleteAndCheck is s.Delete, and also reports whether the store says that it keeps the object's bytes, as with
// versioning or soft deletion. Google Cloud Storage does not say so.
func DeleteAndCheck(ctx context.Context, s Store, key string) (kept bool, err error) {
	if r, overHTTP := s.(*rest); overHTTP {
		return r.deleteAndCheck(ctx, key)
	}
	return false, s.Delete(ctx, key)
}

// Each calls visit with the names in a folder, ascending, until it returns an error.
func Each(ctx context.Context, s Store, folder string, visit func(name string) error) error {
	for page := ""; ; {
		names, next, err := s.List(ctx, folder, page)
		for i := 0; i < len(names) && err == nil; i++ {
			err = visit(names[i])
		}
		if page = next; err != nil || page == "" {
			return err
		}
	}
}

// Names returns all names in a small folder, ascending.
func Names(ctx context.Context, s Store, folder string) (all []string, err error) {
	err = Each(ctx, s, folder, func(name string) error {
		all = append(all, name)
		return nil
	})
	return all, err
}
