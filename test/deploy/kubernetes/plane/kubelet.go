//go:build linux

package main

import (
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"time"
)

const (
	machines    = 6
	kubeletPort = 10250
	hostLabel   = "kubernetes.io/hostname"
)

// kubelet runs the pods of all machines, and provides their volumes.
type kubelet struct {
	api    *apiClient
	dir    string
	images map[string]string // the program of each image

	mu      sync.Mutex
	pods    map[string]*runningPod // by UID
	started int                    // numbers the pods, so that each has a new address
}

// register creates the machines and the default storage class.
func (k *kubelet) register() error {
	for i := range machines {
		name := fmt.Sprint("m", i+1)
		labels := object{hostLabel: name, "topology.kubernetes.io/zone": fmt.Sprintf("zone-%c", 'a'+i%3)}
		if err := k.api.create("/api/v1/nodes", object{
			"metadata": object{"name": name, "labels": labels},
			"status": object{
				"capacity":        object{"cpu": "16", "memory": "64Gi", "pods": "100"},
				"conditions":      []object{{"type": "Ready", "status": "True"}},
				"addresses":       []object{{"type": "InternalIP", "address": gateway}},
				"daemonEndpoints": object{"kubeletEndpoint": object{"Port": kubeletPort}},
			},
		}); err != nil {
			return err
		}
	}
	return k.api.create("/apis/storage.k8s.io/v1/storageclasses", object{
		"metadata":             object{"name": "disk", "annotations": object{"storageclass.kubernetes.io/is-default-class": "true"}},
		"provisioner":          "plane.test/disk",
		"allowVolumeExpansion": true,
		"volumeBindingMode":    "WaitForFirstConsumer",
	})
}

// provision gives each new claim a directory, which is tied to the machine that the scheduler chose.
func (k *kubelet) provision() error {
	var claims struct{ Items []claim }
	if err := k.api.get("/api/v1/persistentvolumeclaims?resourceVersion=0", &claims); err != nil {
		return err
	}
	for _, c := range claims.Items {
		m := c.Metadata
		machine := m.Annotations["volume.kubernetes.io/selected-node"]
		if machine == "" || c.Spec.VolumeName != "" || k.api.get("/api/v1/persistentvolumes/"+m.UID, nil) == nil {
			continue
		}
		dir := filepath.Join(k.dir, "volumes", m.UID)
		if err := os.MkdirAll(filepath.Join(dir, "lost+found"), 0o755); err != nil {
			return err
		}
		onMachine := object{"matchExpressions": []object{{"key": hostLabel, "operator": "In", "values": []string{machine}}}}
		if err := k.api.create("/api/v1/persistentvolumes", object{
			"metadata": object{"name": m.UID},
			"spec": object{
				"capacity":         c.Spec.Resources.Requests,
				"accessModes":      []string{"ReadWriteOnce"},
				"storageClassName": "disk",
				"local":            object{"path": dir},
				"claimRef":         object{"name": m.Name, "namespace": m.Namespace, "uid": m.UID},
				"nodeAffinity":     object{"required": object{"nodeSelectorTerms": []object{onMachine}}},
			},
		}); err != nil {
			return err
		}
	}
	return nil
}

// syncPods starts the pods that were scheduled, and stops those that were deleted.
func (k *kubelet) syncPods() error {
	var list struct{ Items []pod }
	if err := k.api.get("/api/v1/pods?resourceVersion=0&fieldSelector=spec.nodeName!=", &list); err != nil {
		return err
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	listed := map[string]*runningPod{}
	for _, p := range list.Items {
		running := k.pods[p.Metadata.UID]
		if running == nil {
			k.started++
			running = startPod(k, p, k.started)
		}
		if grace := p.Metadata.DeletionGracePeriodSeconds; grace != nil {
			running.stop(seconds(*grace))
		}
		listed[p.Metadata.UID] = running
	}
	for uid, p := range k.pods {
		if listed[uid] == nil {
			p.stop(0)
		}
	}
	k.pods = listed
	return nil
}

// find returns nil if there is no such pod.
func (k *kubelet) find(namespace, name string) *runningPod {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, p := range k.pods {
		if p.Metadata.Namespace == namespace && p.Metadata.Name == name {
			return p
		}
	}
	return nil
}

func seconds(n int) time.Duration { return time.Duration(n) * time.Second }
