package console

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/chronik-go/chronik/internal/admin/client"
)

type partitionsPage struct {
	Topic      client.Topic
	Tab        string
	Partitions []client.Partition
	pager
}

var partitionColumns = columns[client.Partition]{
	"partition": by(func(x client.Partition) int32 { return x.Partition }),
	"leader":    by(func(x client.Partition) int32 { return x.Leader }),
	"sync":      by(func(x client.Partition) int { return len(x.ISR) }),
	"first":     by(func(x client.Partition) int64 { return x.Start }),
	"end":       by(func(x client.Partition) int64 { return x.End }),
	"records":   by(func(x client.Partition) int64 { return x.End - x.Start }),
	"size":      by(func(x client.Partition) int64 { return x.Bytes }),
}

// describe describes a topic, and notes the partitions whose offsets are unknown.
func describe(r *request, topic string, allConfigs bool) ([]client.TopicDetail, error) {
	v, unread, err := r.SurveyTopic(r.ctx, topic, nil)
	if err != nil {
		return nil, err
	}
	r.Note(unread.String())

	showsConfigs := allConfigs || wantsJSON(r.Request)
	if !showsConfigs {
		return v.DescribePartitions(r.ctx, r.Cluster), nil
	}
	return v.Describe(r.ctx, r.Cluster, allConfigs)
}

// partitions shows the leaders and the replicas of a topic's partitions.
func partitions(r *request) (view, error) {
	t, err := r.oneTopic()
	if err != nil {
		return view{}, err
	}
	all, err := describe(r, t.Name, false)
	if err != nil {
		return view{}, err
	}
	if wantsJSON(r.Request) {
		return view{Data: all}, nil
	}
	p := partitionsPage{Topic: t, Tab: "partitions"}
	partitionColumns.sort(r, all[0].Partitions)
	p.Partitions, p.pager = paged(r, all[0].Partitions, func(p client.Partition) string { return fmt.Sprint(p.Partition) })
	return view{Title: visible(t.Name), Nav: "Topics", Live: true, Data: p}, nil
}

type topicGroupsPage struct {
	Topic  client.Topic
	Tab    string
	Groups []client.Reader
	pager
}

var readerColumns = columns[client.Reader]{
	"name":       by(func(x client.Reader) string { return x.Group }),
	"state":      by(func(x client.Reader) string { return state(x.State) }),
	"partitions": by(func(x client.Reader) int { return x.Partitions }),
	"lag":        by(func(x client.Reader) int64 { return x.Lag }),
}

// topicGroups shows which groups read a topic, the one that is furthest behind first.
func topicGroups(r *request) (view, error) {
	t, err := r.oneTopic()
	if err != nil {
		return view{}, err
	}
	all, err := r.Readers(r.ctx, t)
	if err != nil {
		return view{}, err
	}
	if wantsJSON(r.Request) {
		return view{Data: all}, nil
	}
	slices.SortStableFunc(all, func(a, b client.Reader) int { return cmp.Compare(b.Lag, a.Lag) })
	p := topicGroupsPage{Topic: t, Tab: "groups"}
	readerColumns.sort(r, all)
	p.Groups, p.pager = paged(r, all, func(g client.Reader) string { return g.Group })
	return view{Title: visible(t.Name), Nav: "Topics", Live: true, Data: p}, nil
}

// sameTopic returns the topic of a form, if it is still the one that the page has shown.
func (r *request) sameTopic() (client.Topic, error) {
	t, err := r.oneTopic()
	if err == nil && r.PostFormValue("seen") != seen(t) {
		err = errChanged
	}
	return t, err
}

func planDeleteTopic(r *request) (view, error) {
	t, err := r.oneTopic()
	if err != nil {
		return view{}, err
	}
	all := r.Totals(r.ctx, []string{t.Name}, true)[t.Name]
	return confirmView("Delete a topic", "Topics",
		plan{What: fmt.Sprintf("Topic %s will be deleted with all its records: %s, %s. That can't be undone.", t.Name,
			times(int(all.Records), "record", "records"), size(all.Bytes)),
			Fields: [][2]string{{"name", t.Name}, {"seen", seen(t)}}, Type: t.Name, Button: "Delete the topic",
			Blocked: blockedBy(r.DeletionProtection(r.ctx, t.Name)),
			Command: "chronik topic delete " + t.Name + " --execute", Back: string(path("/topic", "name", t.Name))}), nil
}

func deleteTopic(r *request) (string, error) {
	t, err := r.sameTopic()
	if err == nil {
		err = typed(r, t.Name)
	}
	if err != nil {
		return "", err
	}
	return "/topics", r.DeleteTopic(r.ctx, t)
}

func planTrim(r *request) (view, error) {
	t, err := r.oneTopic()
	if err != nil {
		return view{}, err
	}
	to := strings.TrimSpace(r.FormValue("before"))
	found, err := r.Resolve(r.ctx, t.Name, to, nil)
	if err != nil {
		return view{}, failure{400, err}
	}
	p := plan{Button: "Delete these records", Type: t.Name, Head: []string{"Partition#", "First record now#", "Then#",
		"Deleted#"}, Back: string(path("/topic/partitions", "name", t.Name)),
		Command: fmt.Sprintf("chronik topic trim %s --before %s --execute", t.Name, quote(to))}
	var n int64
	var at []string
	for _, x := range found.All {
		n += x.At - x.Log.Start
		p.Rows = append(p.Rows, []string{fmt.Sprint(x.Partition), count(x.Log.Start), count(x.At), count(x.At - x.Log.Start)})
		at = append(at, fmt.Sprintf("%d:%d", x.Partition, x.At))
	}
	p.What = fmt.Sprintf("The oldest %s of topic %s will be deleted. That can't be undone.", times(int(n), "record", "records"), t.Name)
	p.Fields = [][2]string{{"name", t.Name}, {"seen", seen(t)}, {"at", "<" + strings.Join(at, ",")}}
	p.Blocked = blockedBy(r.TruncationProtection(r.ctx, t.Name))
	if n == 0 {
		p.Blocked = "No record is older than that."
	}
	return confirmView("Delete the oldest records", "Topics", p), nil
}

func trim(r *request) (string, error) {
	t, err := r.sameTopic()
	if err == nil {
		err = typed(r, t.Name)
	}
	if err != nil {
		return "", err
	}
	at, err := r.before(t.Name, r.PostFormValue("at"))
	if err != nil || len(at) == 0 {
		return "", errDamaged
	}
	offsets := kadm.Offsets{}
	for p, o := range at {
		offsets.AddOffset(t.Name, p, o, -1)
	}
	done, err := r.Admin.DeleteRecords(r.ctx, offsets)
	if err == nil {
		err = done.Error()
	}
	return string(path("/topic/partitions", "name", t.Name)), err
}

// missing returns the replicas that are not in sync.
func missing(p client.Partition) []int32 {
	return slices.DeleteFunc(slices.Clone(p.Replicas), func(id int32) bool { return slices.Contains(p.ISR, id) })
}
