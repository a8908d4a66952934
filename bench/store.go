package main

import (
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"
)

const (
	// storeLatency is how long a store takes for each request, beside the time for its bytes.
	storeLatency = 50 * time.Millisecond
	// indexBytes is more than the index at the end of an object has.
	indexBytes = 16 << 10
)

// store serves one bucket from memory, with as much of S3 as nodes use. Like a real one it is far
// away, and leaves the nodes' disk alone. It checks neither keys nor sums.
type store struct {
	// forgets says that it keeps only the indexes of records, so that it can take any amount.
	forgets bool

	mu      sync.Mutex
	objects map[string]object
	keys    []string // of objects, ascending
}

// object has the bytes of an object from a position on.
type object struct {
	from int64
	data []byte
}

func (s *store) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	time.Sleep(storeLatency)
	switch _, key, _ := strings.Cut(r.URL.Path[1:], "/"); {
	case r.Method == http.MethodPut:
		var o object
		if s.forgets && strings.Contains(key, "/records/") {
			o.from = max(r.ContentLength-indexBytes, 0)
		}
		o.data = make([]byte, r.ContentLength-o.from)
		// The wrapper hides io.Discard's small buffer. The next read fails if this one does.
		_, _ = io.CopyBuffer(struct{ io.Writer }{io.Discard}, io.LimitReader(r.Body, o.from), make([]byte, min(o.from+1, 256<<10)))
		if _, err := io.ReadFull(r.Body, o.data); err != nil {
			http.Error(w, err.Error(), http.StatusInternalServerError)
			return
		}
		s.set(key, &o)
	case r.Method == http.MethodDelete:
		s.set(key, nil)
	case key == "":
		fmt.Fprintf(w, "<ListBucketResult>%s</ListBucketResult>", s.list(r.URL.Query().Get("prefix")))
	default:
		s.get(w, key, r.Header.Get("Range"))
	}
}

// set stores an object, or deletes it if o is nil.
func (s *store) set(key string, o *object) {
	s.mu.Lock()
	defer s.mu.Unlock()
	i, found := slices.BinarySearch(s.keys, key)
	if found {
		s.keys = slices.Delete(s.keys, i, i+1)
		delete(s.objects, key)
	}
	if o != nil {
		s.keys, s.objects[key] = slices.Insert(s.keys, i, key), *o
	}
}

// list returns the XML for all names in a folder.
func (s *store) list(folder string) string {
	s.mu.Lock()
	defer s.mu.Unlock()
	var all []string
	for i, _ := slices.BinarySearch(s.keys, folder); i < len(s.keys) && strings.HasPrefix(s.keys[i], folder); i++ {
		all = append(all, "<Contents><Key>"+folder+strings.SplitAfter(s.keys[i][len(folder):], "/")[0]+"</Key></Contents>")
	}
	return strings.Join(slices.Compact(all), "")
}

func (s *store) get(w http.ResponseWriter, key, part string) {
	s.mu.Lock()
	o, ok := s.objects[key]
	s.mu.Unlock()
	end := o.from + int64(len(o.data))
	first, last := int64(0), end-1
	_, _ = fmt.Sscanf(part, "bytes=%d-%d", &first, &last) // Without a range it is the whole.
	if !ok || first < o.from || last >= end {
		http.Error(w, "<Error><Code>NoSuchKey</Code></Error>", http.StatusNotFound)
		return
	}
	w.Header().Set("Content-Length", fmt.Sprint(last+1-first))
	_, _ = w.Write(o.data[first-o.from : last+1-o.from]) // The node asks again.
}
