//go:build linux

package main

import (
	"cmp"
	"encoding/base64"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
)

func (p *runningPod) dir() string { return filepath.Join(p.kubelet.dir, "pods", p.Metadata.UID) }

// fillVolumes brings the pod's volumes up to date, and returns the directory of each.
func (p *runningPod) fillVolumes() (dirs map[string]string, err error) {
	dirs = map[string]string{}
	for _, v := range p.Spec.Volumes {
		if dirs[v.Name], err = p.fillVolume(v); err != nil {
			return nil, fmt.Errorf("volume %s: %w", v.Name, err)
		}
	}
	return dirs, nil
}

func (p *runningPod) fillVolume(v volume) (dir string, err error) {
	if v.PersistentVolumeClaim != nil {
		return p.attach(v.PersistentVolumeClaim.ClaimName)
	}
	dir = filepath.Join(p.dir(), "volumes", v.Name)
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return "", err
	}
	if v.EmptyDir != nil {
		return dir, os.Chmod(dir, 0o777)
	}
	for _, s := range append([]source{v.source}, v.Projected.Sources...) {
		files, err := p.files(s)
		for name, content := range files {
			file := filepath.Join(dir, name)
			err = errors.Join(err, writeFile(file, []byte(content)), os.Chown(file, 0, p.Spec.SecurityContext.FSGroup), os.Chmod(file, v.mode()))
		}
		if err != nil {
			return "", err
		}
	}
	return dir, nil
}

// mode returns the permissions of the volume's files. The API server has filled in the default.
func (v volume) mode() os.FileMode {
	if source := cmp.Or(v.Secret, v.ConfigMap); source != nil {
		return source.DefaultMode
	}
	return v.Projected.DefaultMode
}

// attach returns the directory of a claim, and lets the pod's fsGroup write to it.
func (p *runningPod) attach(name string) (dir string, err error) {
	var c claim
	if err := p.kubelet.api.get(p.path("persistentvolumeclaims", name), &c); err != nil {
		return "", err
	}
	dir = filepath.Join(p.kubelet.dir, "volumes", c.Spec.VolumeName)
	if group := p.Spec.SecurityContext.FSGroup; group != 0 {
		err = errors.Join(os.Chown(dir, 0, group), os.Chmod(dir, os.ModeSetgid|0o775))
	}
	return dir, err
}

// files returns the contents of a source by their paths.
func (p *runningPod) files(s source) (map[string]string, error) {
	switch {
	case s.Secret != nil:
		return p.read("secrets", s.Secret)
	case s.ConfigMap != nil:
		return p.read("configmaps", s.ConfigMap)
	case s.ServiceAccountToken != nil:
		var issued struct{ Status struct{ Token string } }
		err := p.kubelet.api.call(http.MethodPost, p.path("serviceaccounts", p.Spec.ServiceAccountName)+"/token", object{}, &issued)
		return map[string]string{s.ServiceAccountToken.Path: issued.Status.Token}, err
	}
	return nil, nil
}

// read returns the data of a Secret or a ConfigMap. If the reference has items, it returns those by their paths.
func (p *runningPod) read(kind string, r *reference) (map[string]string, error) {
	var got struct{ Data map[string]string }
	path := p.path(kind, cmp.Or(r.SecretName, r.Name))
	if err := p.kubelet.api.get(path, &got); err != nil && !(r.Optional && errors.Is(err, errNotFound)) {
		return nil, err
	}
	if kind == "secrets" {
		for key, encoded := range got.Data {
			value, err := base64.StdEncoding.DecodeString(encoded)
			if err != nil {
				return nil, err
			}
			got.Data[key] = string(value)
		}
	}
	if len(r.Items) == 0 {
		return got.Data, nil
	}
	chosen := map[string]string{}
	for _, item := range r.Items {
		if value, ok := got.Data[item.Key]; ok {
			chosen[item.Path] = value
		} else if !r.Optional {
			return nil, fmt.Errorf("%s has no key %s", path, item.Key)
		}
	}
	return chosen, nil
}

func (p *runningPod) readKey(kind string, r *reference) (string, error) {
	data, err := p.read(kind, r)
	value, ok := data[r.Key]
	if err == nil && !ok && !r.Optional {
		err = fmt.Errorf("%s has no key %s", r.Name, r.Key)
	}
	return value, err
}
