package console

import (
	"errors"
	"fmt"
	"net/http"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/admin/diagnose"
	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/storage/objformat"
)

type backupsPage struct {
	pager
	Bucket   *client.Bucket // nil if the cluster reports no object storage
	Backups  []objformat.Backup
	Findings []diagnose.Finding
	Interval string // between scheduled backups, empty if there are none
}

// backups lists the backups, the newest first.
func backups(r *request) (view, error) {
	v := view{Title: "Backups", Nav: "Backups", Data: backupsPage{}}
	b, err := r.DescribeBucket(r.ctx)
	switch {
	case errors.Is(err, client.ErrNoBucket) && wantsJSON(r.Request):
		return v, failure{http.StatusNotFound, err}
	case errors.Is(err, client.ErrNoBucket) && !r.permissions().onCluster(auth.Describe): // Nodes withhold it then.
		return v, kerr.ClusterAuthorizationFailed
	case errors.Is(err, client.ErrNoBucket):
		return v, nil
	case err != nil:
		return v, err
	case b.Unlisted != "":
		return v, failure{http.StatusServiceUnavailable, errors.New("the backups are unknown: " + b.Unlisted)}
	}
	all := append([]objformat.Backup{}, b.Backups...)
	if wantsJSON(r.Request) {
		return view{Data: all}, nil
	}
	p := backupsPage{Bucket: b, Findings: diagnose.BucketFindings(b)}
	if b.Interval > 0 {
		p.Interval = fmt.Sprint(config.Milliseconds(b.Interval))
	}
	slices.Reverse(all)
	p.Backups, p.pager = paged(r, all, func(b objformat.Backup) string { return b.Name })
	v.Data = p
	v.Live = true
	return v, nil
}
