package change

import (
	"context"
	"errors"
	"slices"
	"strings"

	"github.com/chronik-go/chronik/internal/admin/client"
	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/cluster/adminapi"
)

// copies are the places outside the nodes that may have a topic's records.
type copies struct {
	Backups []string `json:"backups"`
	// Standbys has the addresses from which cluster links have read the topic in the last minute.
	Standbys []string `json:"standbys"`
	// Tables has the names of the tables' groups without their prefix, and Groups those of all other readers.
	Tables []string `json:"tables"`
	Groups []string `json:"groups"`
	// Unknown has the kinds of copies whose list may be incomplete.
	Unknown []string `json:"unknown"`
}

func findCopies(ctx context.Context, c *client.Cluster, topic client.Topic) copies {
	ctx, cancel := measuring(ctx, c)
	defer cancel()

	found := copies{Backups: []string{}, Standbys: []string{}, Tables: []string{}, Groups: []string{}, Unknown: []string{}}
	seesCluster := !c.Lacks(ctx, client.OnCluster(auth.Describe))

	bucket, err := c.DescribeBucket(ctx)
	if err == nil {
		for _, backup := range bucket.Backups {
			found.Backups = append(found.Backups, backup.Name)
		}
	}
	noBucket := errors.Is(err, client.ErrNoBucket) && seesCluster
	if !noBucket && (err != nil || bucket.Unlisted != "") {
		found.Unknown = append(found.Unknown, "backups")
	}

	links, err := c.Clients(ctx, adminapi.ClientQuery{ClientID: adminapi.LinkClient})
	if err == nil {
		for _, link := range links.Clients {
			found.Standbys = append(found.Standbys, link.Address)
		}
		slices.Sort(found.Standbys)
		found.Standbys = slices.Compact(found.Standbys)
	}
	if err != nil || links.OwnOnly {
		found.Unknown = append(found.Unknown, "standbys")
	}

	readers, err := c.Readers(ctx, topic)
	for _, r := range readers {
		if table, ok := strings.CutPrefix(r.Group, adminapi.TableGroupPrefix); ok {
			found.Tables = append(found.Tables, table)
		} else {
			found.Groups = append(found.Groups, r.Group)
		}
	}
	if err != nil || !seesCluster {
		found.Unknown = append(found.Unknown, "tables")
	}
	return found
}

// warnings returns a sentence for each kind of copy.
func (c copies) warnings(cleanup adminapi.Cleanup) (all []string) {
	warn := func(before string, names []string, after string) {
		if len(names) > 0 {
			all = append(all, before+strings.Join(names, ", ")+after)
		}
	}

	warn("these backups may have the records until they are deleted: ", c.Backups, "")
	warn("the standbys that connect from ", c.Standbys, " may have the records: erase the key there too")
	warn("these tables may have the records, and keep their rows after a tombstone: ", c.Tables, "")
	warn("these groups have read the topic, and their applications may have the records: ", c.Groups, "")
	warn("further ", c.Unknown, " may have the records: they could not be listed, which needs the permission to describe the cluster")

	if cleanup.Tiered && cleanup.Compacted {
		all = append(all, "the topic's copy in object storage has the records until its next upload has replaced them")
	}
	return all
}
