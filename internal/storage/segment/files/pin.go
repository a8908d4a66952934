package files

import (
	"errors"
	"io/fs"
	"time"
)

// ErrPins says that half of the files that may be open are pinned already.
var ErrPins = errors.New("files: too many files are being sent to clients")

// Pin is for a file of which a part will be sent to a client, which may be slow. Once the file is open it stays so until
// Unpin, also if its segment is deleted meanwhile. It need not exist yet. Any number of pins of one file count as one. The
// error is ErrPins, or matches fs.ErrNotExist if the segment has been deleted.
func (s *Slot) Pin(now time.Time) error {
	f := s.files
	f.mu.Lock()
	defer f.mu.Unlock()

	if s.gone && s.file == nil {
		return &IOError{Op: "open", File: s.Path(), Err: fs.ErrNotExist}
	}
	if s.pins == 0 {
		if f.pinned >= f.maxOpen/2 {
			return ErrPins
		}
		f.pinned++
	}

	s.unlink()
	s.pins++
	s.refs++
	s.NoteSent(now)
	return nil
}

// Unpin ends the use that Pin began.
func (s *Slot) Unpin(now time.Time) {
	s.NoteSent(now) // Only now has the kernel taken the last part.

	f := s.files
	f.mu.Lock()
	s.pins--
	if s.pins == 0 {
		f.pinned--
	}
	f.mu.Unlock()

	s.Release()
}
