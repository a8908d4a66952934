package objformat

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/storage/objstore"
)

// Newest can be used instead of a backup name, and selects the newest state in a bucket.
const Newest = "newest"

var backupName = regexp.MustCompile(`^[a-zA-Z0-9][\w-]{0,99}$`)

// CheckBackupName returns an error if no backup can have the name.
func CheckBackupName(name string) error {
	if !backupName.MatchString(name) || name == Newest {
		return fmt.Errorf("a backup can't be named %.120q: use up to 100 letters, digits, '_' and '-', and not the word %s", name, Newest)
	}
	return nil
}

// State is the progress of a backup. The values are the suffixes of its object names.
type State string

// A backup that is Done stays so, even if a deposed controller adds Failed.
const (
	Begun  State = "begun"
	Failed State = "failed"
	Done   State = "done"
	// Kept is only a name suffix, not a state. It sets Backup.Kept.
	Kept State = "kept"
	// Moment and Lacks are only suffixes too. They describe the manifest with the same Bytes, and are
	// written before it. Moment sets Backup.OneMoment. The object of Lacks has the names of the topics
	// that were deleted before they were saved.
	Moment State = "moment"
	Lacks  State = "lacks"
)

// Backup describes a backup. All fields except Note are encoded in the names of its objects.
type Backup struct {
	Name  string    `json:"name"`
	Began time.Time `json:"began"`
	State State     `json:"state"`
	Bytes int64     `json:"bytes"` // size of its batches, which other backups may share
	// Kept means that the backup predates a takeover of the bucket, and is never deleted
	// automatically.
	Kept bool `json:"kept,omitempty"`
	// OneMoment means that the backup is complete and point-in-time consistent across all partitions.
	OneMoment bool `json:"one_moment,omitempty"`
	// Note says what a running backup waits for, why a backup has failed, or what a complete backup lacks.
	Note string `json:"note,omitempty"`

	lacksTopics bool
}

// ScheduledPrefix begins the names of the backups that the cluster makes and deletes by itself.
const ScheduledPrefix = "scheduled-"

// InRotation reports whether the backup is one of those that the schedule replaces.
func (b Backup) InRotation() bool {
	return strings.HasPrefix(b.Name, ScheduledPrefix) && b.State == Done && !b.Kept
}

// ID distinguishes backups with the same name. IDs ascend with Began.
func (b Backup) ID() string { return fmt.Sprintf("%013d-%s", b.Began.UnixMilli(), b.Name) }

// Key returns the key of the object that gives the backup a state.
func (b Backup) Key(s State) string {
	if s == Done || s == Moment || s == Lacks {
		return fmt.Sprintf("%s%s.%s-%d", Backups, b.ID(), s, b.Bytes)
	}
	return Backups + b.ID() + "." + string(s)
}

var backupKey = regexp.MustCompile(`^(\d{13})-([\w-]+)\.(begun|failed|done|kept|moment|lacks)-?(\d*)$`)

// ListBackups returns the backups in a bucket, the oldest first, and the keys that deleted backups have left behind.
func ListBackups(ctx context.Context, s objstore.Store) (all []Backup, leftovers []string, err error) {
	err = objstore.Each(ctx, s, Backups, func(name string) error {
		m := backupKey.FindStringSubmatch(name)
		if m == nil {
			return nil
		}
		began, _ := strconv.ParseInt(m[1], 10, 64)
		b := Backup{Name: m[2], Began: time.UnixMilli(began).UTC(), State: State(m[3])}
		b.Bytes, _ = strconv.ParseInt(m[4], 10, 64)
		switch last := len(all) - 1; {
		case b.State == Begun:
			all = append(all, b)
		case last < 0 || all[last].ID() != b.ID():
			leftovers = append(leftovers, Backups+name)
		case b.State == Kept:
			all[last].Kept = true
		case b.State == Moment || b.State == Lacks:
			all[last].describedBy(b)
		case all[last].State == Begun:
			all[last] = b
		}
		return nil
	})
	return all, leftovers, err
}

// describedBy takes note of an object with the suffix Moment or Lacks. It ignores those that an
// interrupted attempt has left.
func (b *Backup) describedBy(o Backup) {
	if b.State == Done && b.Bytes == o.Bytes {
		b.OneMoment = b.OneMoment || o.State == Moment
		b.lacksTopics = b.lacksTopics || o.State == Lacks
	}
}

// remarks returns the Note of a complete backup.
func (b Backup) remarks(ctx context.Context, s objstore.Store) string {
	var all []string
	if b.Kept {
		all = append(all, "from before a take-over: it stays until you delete it")
	}
	if !b.OneMoment {
		all = append(all, "not one moment: transactions may be torn")
	}
	if b.lacksTopics {
		names, _ := Get[[]string](ctx, s, b.Key(Lacks)) // It may just have been deleted.
		all = append(all, fmt.Sprintf("without topics that were deleted meanwhile: %.1000s", strings.Join(names, ", ")))
	}
	return strings.Join(all, "; ")
}

// DescribeBackups is like ListBackups, and also fills in the Note of each complete or failed backup.
func DescribeBackups(ctx context.Context, s objstore.Store) ([]Backup, error) {
	all, _, err := ListBackups(ctx, s)
	for i, b := range all {
		if b.State == Failed {
			all[i].Note, _ = Get[string](ctx, s, b.Key(Failed)) // It may just have been deleted.
		} else if b.State == Done {
			all[i].Note = b.remarks(ctx, s)
		}
	}
	return all, err
}

// CheckUsed returns an error that matches ErrNoBackup if no cluster has claimed the bucket.
func CheckUsed(ctx context.Context, s objstore.Store) error {
	owner, _, err := OwnerOf(ctx, s)
	if err == nil && owner.Epoch == 0 {
		err = fmt.Errorf("%w: no cluster has used this bucket and prefix; check the URL", ErrNoBackup)
	}
	return err
}

// ErrNoBackup is matched by the error for a name that no complete backup has.
var ErrNoBackup = errors.New("nothing to restore")

// ManifestOf returns the manifest of a complete backup, or of Newest.
func ManifestOf(ctx context.Context, s objstore.Store, name string) (Manifest, error) {
	if name == Newest {
		n, err := Highest(ctx, s, Images)
		if n == 0 {
			return Manifest{}, cmp.Or(err, fmt.Errorf("%w: no cluster has written to this bucket and prefix", ErrNoBackup))
		}
		return Get[Manifest](ctx, s, Images+Numbered(n))
	}
	all, _, err := ListBackups(ctx, s)
	if err == nil && len(all) == 0 {
		err = CheckUsed(ctx, s)
	}
	var others []string
	for _, b := range slices.Backward(all) {
		if b.State == Done && b.Name == name {
			return Get[Manifest](ctx, s, b.Key(Done))
		} else if b.State == Done && len(others) < 10 {
			others = append(others, b.Name)
		}
	}
	return Manifest{}, cmp.Or(err, fmt.Errorf("%w: the bucket has no complete backup named %q; the latest are %q", ErrNoBackup, name, others))
}

// Parallel calls do for each index below n, with the concurrency limited by the argument most. It
// starts no call after an error, and returns one of the errors.
func Parallel(clk clock.Clock, n, most int, do func(i int) error) error {
	var next atomic.Int64
	g, errs := clock.Group{Clock: clk}, make([]error, min(n, most))
	for w := range errs {
		g.Go(func() {
			for i := int(next.Add(1)); i <= n; i = int(next.Add(1)) {
				if errs[w] = do(i - 1); errs[w] != nil {
					next.Store(int64(n))
				}
			}
		})
	}
	g.Wait()
	return cmp.Or(errs...)
}

// BeforeTakeOver returns the name of the backup that preserves the bucket's last state under the owner with this epoch.
func BeforeTakeOver(epoch int64) string { return fmt.Sprint("before-take-over-", epoch) }

// BeforeRecovery returns the name of the backup that preserves the bucket's last state before a recovery began the
// given incarnation.
func BeforeRecovery(incarnation uint64) string {
	return fmt.Sprintf("before-recovery-%08x", uint32(incarnation))
}

var keptStateName = regexp.MustCompile(`^before-(take-over-\d+|recovery-[0-9a-f]{8})$`)

// LastDone returns the latest complete backup in all. It ignores the backups that takeovers and recoveries make,
// because they only preserve what the bucket already held, however old that data is.
func LastDone(all []Backup) (b Backup, ok bool) {
	for _, b := range slices.Backward(all) {
		keepsState := !b.OneMoment && keptStateName.MatchString(b.Name)
		if b.State == Done && !keepsState {
			return b, true
		}
	}
	return b, false
}
