package segment

import "time"

// OldFile is the .log file of a deleted segment. No reader in this process uses it any more, so it
// may be reused for new records.
type OldFile struct {
	Path string
	Sent time.Time // when a part was last sent to a client, or when this process found the file at its start; zero: never

	faulty bool // see slot.faulty
}

// SetReuse sets a function that is offered each OldFile. The function returns true if it has taken
// the file away. Call SetReuse before the first log is opened.
func (f *Files) SetReuse(take func(path string, sent time.Time) bool) { f.take = take }

// Reuse offers files that Discard has returned. It leaves out those that the disk has refused to
// open or read, because a failed write to the write-ahead log stops the node.
func (f *Files) Reuse(old []OldFile) {
	for _, o := range old {
		if f.take != nil && !o.faulty {
			f.take(o.Path, o.Sent)
		}
	}
}

// old describes the segment's .log file.
func (s *segment) old() OldFile {
	o := OldFile{Path: s.log.path(), faulty: s.log.faulty.Load()}
	if sent := s.log.sent.Load(); sent != nil {
		o.Sent = *sent
	}
	return o
}
