package files

import "time"

// OldFile is the .log file of a deleted segment. No reader in this process uses it any more, so it
// may be reused for new records.
type OldFile struct {
	Path string
	Sent time.Time // when a part was last sent to a client, or when this process found the file at its start; zero: never

	faulty bool // see Slot.faulty
}

// SetReuse sets a function that is offered each OldFile. The function returns true if it has taken
// the file away. Call SetReuse before the first log is opened.
func (f *Cache) SetReuse(take func(path string, sent time.Time) bool) { f.take = take }

// Reuse offers files that no log needs any more. It leaves out those that the disk has refused to
// open or read, because a failed write to the write-ahead log stops the node.
func (f *Cache) Reuse(old []OldFile) {
	for _, o := range old {
		if f.take != nil && !o.faulty {
			f.take(o.Path, o.Sent)
		}
	}
}

// Old describes the file for Reuse.
func (s *Slot) Old() OldFile {
	o := OldFile{Path: s.Path(), faulty: s.faulty.Load()}
	if sent := s.sent.Load(); sent != nil {
		o.Sent = *sent
	}
	return o
}
