package main

import (
	"bytes"
	"encoding/json"

	"k8s.io/apimachinery/pkg/api/meta"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"

	"helm.sh/helm/v4/pkg/kube"
)

// The groups to which the kinds of group extensions moved.
var movedKinds = map[string]string{
	"DaemonSet": "apps", "Deployment": "apps", "ReplicaSet": "apps",
	"Ingress": "networking.k8s.io", "NetworkPolicy": "networking.k8s.io",
}

// BuildRecorded reads a manifest from Helm's storage, which can be older than the cluster. An object whose API version is
// no longer served gets the one that is. The record itself stays as it is.
//
// Objects of a kind that is gone do not exist anymore, and are left out. If the manifest is going to be applied, that is
// an error instead, unless Kubernetes itself has removed the kind: only the operator decides what else a rollback leaves out.
func (c *kubeClient) buildRecorded(manifest string, toApply bool) (kube.ResourceList, error) {
	objects, err := parseObjects(manifest)
	if err != nil {
		return nil, err
	}
	var served bytes.Buffer
	for _, content := range objects {
		object := unstructured.Unstructured{Object: content}
		mapping, err := c.servedAs(object.GroupVersionKind())
		if meta.IsNoMatchError(err) && (!toApply || object.GetKind() == "PodSecurityPolicy") {
			continue
		}
		if err == nil {
			object.SetGroupVersionKind(mapping.GroupVersionKind)
		}
		if err := json.NewEncoder(&served).Encode(object.Object); err != nil {
			return nil, err
		}
	}
	return c.Client.Build(&served, false)
}

func (c *kubeClient) servedAs(recorded schema.GroupVersionKind) (*meta.RESTMapping, error) {
	kind := recorded.GroupKind()
	mapping, err := c.session.mapper.RESTMapping(kind, recorded.Version)
	if !meta.IsNoMatchError(err) {
		return mapping, err
	}
	if group, moved := movedKinds[kind.Kind]; moved && kind.Group == "extensions" {
		kind.Group = group
	}
	return c.session.mapper.RESTMapping(kind)
}
