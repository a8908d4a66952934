//go:build linux

package main

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"
)

// idRangeAnnotation gives an OpenShift namespace its user and group ids, as FIRST/COUNT.
const idRangeAnnotation = "openshift.io/sa.scc.uid-range"

// identity has the ids of a pod's processes and volumes. In a pod's spec, 0 stands for an id that is not set.
type identity struct{ RunAsUser, RunAsGroup, FSGroup int }

// admit completes the pod's ids, as OpenShift and the container runtime do.
func (p *runningPod) admit() error {
	var namespace struct{ Metadata metadata }
	if err := p.kubelet.api.get("/api/v1/namespaces/"+p.Metadata.Namespace, &namespace); err != nil {
		return err
	}

	ids := &p.Spec.SecurityContext
	if idRange := namespace.Metadata.Annotations[idRangeAnnotation]; idRange != "" {
		if err := ids.restrict(idRange); err != nil {
			return err
		}
	}

	// A user that the image does not know has the primary group 0.
	ids.RunAsUser = cmp.Or(ids.RunAsUser, imageUser)
	if ids.RunAsUser == imageUser {
		ids.RunAsGroup = cmp.Or(ids.RunAsGroup, imageUser)
	}
	return nil
}

// restrict assigns the first id of a range, as the policy restricted-v2 does. It rejects any id that the pod has chosen.
func (ids *identity) restrict(idRange string) error {
	if *ids != (identity{}) {
		return fmt.Errorf("the ids %+v are not those of the namespace", *ids)
	}

	text, _, _ := strings.Cut(idRange, "/")
	first, err := strconv.Atoi(text)
	if err != nil {
		return fmt.Errorf("%s: %w", idRangeAnnotation, err)
	}
	*ids = identity{RunAsUser: first, FSGroup: first}
	return nil
}
