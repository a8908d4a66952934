package vfs

// Unsynced is the operating system's file system with fsync disabled. Written data survives the end
// of the process, but not a power cut. It is for brokers whose data is thrown away: their tests
// would spend most of their time on fsync.
type Unsynced struct{ OS }

var _ FS = Unsynced{}

// Create implements FS.
func (u Unsynced) Create(name string) (File, error) { return unsynced(u.OS.Create(name)) }

// Open implements FS.
func (u Unsynced) Open(name string) (File, error) { return unsynced(u.OS.Open(name)) }

// OpenReadWrite implements FS.
func (u Unsynced) OpenReadWrite(name string) (File, error) { return unsynced(u.OS.OpenReadWrite(name)) }

// SyncDir implements FS. It does nothing.
func (Unsynced) SyncDir(string) error { return nil }

type unsyncedFile struct{ File }

func unsynced(f File, err error) (File, error) {
	if err != nil {
		return nil, err
	}
	return unsyncedFile{f}, nil
}

// Sync implements File. It only finds out whether the file is open.
func (f unsyncedFile) Sync() error {
	_, err := f.Size()
	return err
}

// SyncData implements File, as Sync does.
func (f unsyncedFile) SyncData() error { return f.Sync() }

// StartWriteback implements File, as Sync does.
func (f unsyncedFile) StartWriteback(int64, int64) error { return f.Sync() }
