//go:build linux

package main

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"time"
)

// object is JSON that is sent to the API server.
type object = map[string]any

var errNotFound = errors.New("not found")

// apiClient calls the API server as an administrator.
type apiClient struct {
	client *http.Client
	token  string
}

func newAPIClient(authorityFile, token string) (*apiClient, error) {
	authority, err := os.ReadFile(authorityFile)
	if err != nil {
		return nil, err
	}
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(authority)
	transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, MaxIdleConnsPerHost: 16, DisableCompression: true}
	return &apiClient{client: &http.Client{Transport: transport, Timeout: time.Minute}, token: token}, nil
}

func (a *apiClient) get(path string, answer any) error {
	return a.call(http.MethodGet, path, nil, answer)
}

func (a *apiClient) create(path string, o object) error { return a.call(http.MethodPost, path, o, nil) }

// call sends a request, and decodes the response into answer unless that is nil.
func (a *apiClient) call(method, path string, body object, answer any) error {
	var text bytes.Buffer
	if body != nil {
		if err := json.NewEncoder(&text).Encode(body); err != nil {
			return err
		}
	}
	req, err := http.NewRequest(method, apiURL+path, &text)
	if err != nil {
		return err
	}
	req.Header.Set("Authorization", "Bearer "+a.token)
	req.Header.Set("Content-Type", "application/json")
	if method == http.MethodPatch {
		req.Header.Set("Content-Type", "application/strategic-merge-patch+json")
	}
	res, err := a.client.Do(req)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	got, err := io.ReadAll(res.Body)
	switch {
	case err != nil:
		return err
	case res.StatusCode == http.StatusNotFound:
		return fmt.Errorf("%s: %w", path, errNotFound)
	case res.StatusCode >= http.StatusMultipleChoices:
		return fmt.Errorf("%s %s: %s", method, path, got)
	case answer == nil:
		return nil
	}
	return json.Unmarshal(got, answer)
}

// The types below have those fields of Kubernetes' objects that the plane acts on.

type metadata struct {
	Name, Namespace, UID       string
	Labels, Annotations        map[string]string
	DeletionGracePeriodSeconds *int
}

type pod struct {
	Metadata metadata
	Spec     struct {
		NodeName, ServiceAccountName, RestartPolicy string
		SecurityContext                             identity
		InitContainers, Containers                  []container
		Volumes                                     []volume
	}
}

type container struct {
	Name, Image   string
	Command, Args []string
	Env           []variable
	EnvFrom       []struct{ SecretRef reference }
	VolumeMounts  []struct{ Name, MountPath, SubPath, SubPathExpr string }
	Ports         []struct {
		Name          string
		ContainerPort int
	}
	StartupProbe, ReadinessProbe, LivenessProbe *probe
	Lifecycle                                   struct{ PreStop *probe }
}

type variable struct {
	Name, Value string
	ValueFrom   struct {
		FieldRef                      *struct{ FieldPath string }
		SecretKeyRef, ConfigMapKeyRef *reference
	}
}

type probe struct {
	Exec                                            *struct{ Command []string }
	HTTPGet                                         struct{ Path, Port any }
	PeriodSeconds, TimeoutSeconds, FailureThreshold int
}

// reference names a Secret or a ConfigMap, or some of its keys.
type reference struct {
	Name, SecretName, Key string
	Optional              bool
	Items                 []struct{ Key, Path string }
	DefaultMode           os.FileMode
}

type source struct {
	Secret, ConfigMap   *reference
	ServiceAccountToken *struct{ Path string }
}

type volume struct {
	source
	Name      string
	EmptyDir  *struct{}
	Projected struct {
		Sources     []source
		DefaultMode os.FileMode
	}
	PersistentVolumeClaim *struct{ ClaimName string }
}

type claim struct {
	Metadata metadata
	Spec     struct {
		VolumeName string
		Resources  struct{ Requests object }
	}
}
