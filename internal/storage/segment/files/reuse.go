package files

import "time"

// OldFile is the .log file of a deleted segment. No reader in this process uses it any more, so it
// may be reused as a write-ahead log file.
type OldFile struct {
	Path string
	Sent time.Time // when a part was last sent to a client, or when this process found the file at its start; zero: never

	faulty bool // An open or a read has failed with EIO.
}

// SetReuse sets a function that is offered each OldFile. The function returns true if it has taken
// ownership of the file. Call SetReuse before the first log is opened.
func (f *Cache) SetReuse(take func(path string, sent time.Time) bool) { f.take = take }

// Reuse passes obsolete files to the function set by SetReuse. It skips files that have had an I/O error:
// they could become write-ahead log files, where a failed write stops the node.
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
