package broker

import (
	"context"
	"slices"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/audit"
	"github.com/chronik-go/chronik/internal/kafka/request"
)

// DeleteGroups (key 42), 0–3. KIP-229.
//
// v1  as v0
// v2  flexible
// v3  an error message for each group

func init() {
	serve(api{
		key: 42, min: 0, max: 3, handle: handleDeleteGroups,
		access:    []need{{auth.Delete, auth.Group}},
		audit:     audit.Logs(audit.GroupDeleted),
		forwarded: true,
	})
}

func handleDeleteGroups(b *Broker, ctx context.Context, rc *request.Context, r kmsg.Request) (kmsg.Response, error) {
	req := r.(*kmsg.DeleteGroupsRequest)
	resp := kmsg.NewPtrDeleteGroupsResponse()
	groups := unique(req.Groups)
	resp.Groups = make([]kmsg.DeleteGroupsResponseGroup, len(groups))

	log := b.changesOf(rc)
	defer log.end()
	denied := func(id string) bool { return !b.guard.Sees(rc.Subject, auth.Delete, auth.Group, id) }
	log.announceList("groups", slices.DeleteFunc(slices.Clone(groups), denied))

	var work []func()
	for i, id := range groups {
		work = append(work, func() { b.deleteGroup(ctx, rc, id, &resp.Groups[i]) })
	}
	request.InParallel(b.env.Clock, work, request.ParallelLookups)

	for i, id := range groups {
		log.result(kerr.ErrorForCode(resp.Groups[i].ErrorCode), audit.GroupDeleted, "group", id)
	}
	return resp, nil
}

func (b *Broker) deleteGroup(ctx context.Context, rc *request.Context, id string, out *kmsg.DeleteGroupsResponseGroup) {
	out.Default()
	out.Group = id
	may := b.guard.Permit(rc.Subject, auth.Delete, auth.Group, id)
	if !may.Given() {
		out.ErrorCode, _ = b.env.Refusal(rc, kerr.GroupAuthorizationFailed)
		return
	}
	ask := kmsg.NewPtrDeleteGroupsRequest()
	ask.SetVersion(rc.Version)
	ask.Groups = []string{id}
	answer, forwarded, err := routeOneGroup(b.router, ctx, rc, may, id, ask, func(r kmsg.Response) []kmsg.DeleteGroupsResponseGroup {
		return r.(*kmsg.DeleteGroupsResponse).Groups
	})
	if forwarded {
		*out = *answer
		return
	}

	if err == nil {
		_, err = request.Wait(b.env, ctx, b.env.RequestTimeout, func(done func(struct{}, error)) {
			b.coordinators.groups.Delete(id, func(err error) { done(struct{}{}, err) })
		})
	}
	code, message := b.env.Refusal(rc, err)
	out.ErrorCode = code
	if code == kerr.UnknownServerError.Code { // Kafka has a message for no other error
		out.ErrorMessage = message
	}
}
