package main

import (
	"encoding/base64"
	"fmt"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime"
	"k8s.io/apimachinery/pkg/util/sets"
)

// LookupFunction is the template function `lookup`.
type lookupFunction = func(apiVersion, kind, namespace, name string) (map[string]any, error)

// Installation stands in for a cluster that has nothing but the objects of one rendered chart.
type installation []unstructured.Unstructured

func newInstallation(objects []map[string]any, namespace string) installation {
	installed := make(installation, len(objects))
	for index, object := range objects {
		stored := &installed[index]
		stored.Object = object
		if stored.GetNamespace() == "" {
			stored.SetNamespace(namespace)
		}
		if stored.GetKind() == "Secret" {
			encodeStringData(object)
		}
	}
	return installed
}

// EncodeStringData moves a Secret's stringData into its data, as the API server does.
func encodeStringData(secret map[string]any) {
	plain, _ := secret["stringData"].(map[string]any)
	data, found := secret["data"].(map[string]any)
	if !found {
		data = map[string]any{}
	}
	for key, value := range plain {
		data[key] = base64.StdEncoding.EncodeToString([]byte(fmt.Sprint(value)))
	}
	delete(secret, "stringData")
	secret["data"] = data
}

// Lookup is the template function of that name. It returns copies, because templates can change what they get.
func (i installation) lookup(apiVersion, kind, namespace, name string) (map[string]any, error) {
	items := []any{}
	for _, object := range i {
		if object.GetAPIVersion() != apiVersion || object.GetKind() != kind {
			continue
		}
		if namespace != "" && object.GetNamespace() != namespace {
			continue
		}
		if name == "" {
			items = append(items, runtime.DeepCopyJSON(object.Object))
		} else if name == object.GetName() {
			return runtime.DeepCopyJSON(object.Object), nil
		}
	}
	if name != "" {
		return map[string]any{}, nil
	}
	return map[string]any{"apiVersion": apiVersion, "kind": kind + "List", "items": items}, nil
}

// SecretsSeen notes what a chart reads from the cluster's Secrets, so that the operator can keep it out of an artifact.
type secretsSeen struct {
	next   lookupFunction
	values sets.Set[string]
}

// Lookup is the template function of that name.
func (s *secretsSeen) lookup(apiVersion, kind, namespace, name string) (map[string]any, error) {
	found, err := s.next(apiVersion, kind, namespace, name)
	if err != nil || kind != "Secret" {
		return found, err
	}
	items, _ := found["items"].([]any)
	for _, item := range append([]any{found}, items...) {
		secret, _ := item.(map[string]any)
		if secret["type"] == "helm.sh/release.v1" {
			// They are large, and templates cannot unpack them.
			continue
		}
		data, _ := secret["data"].(map[string]any)
		for _, encoded := range data {
			s.values.Insert(fmt.Sprint(encoded))
		}
	}
	return found, nil
}
