package main

import (
	"encoding/json"
	"slices"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/cli-runtime/pkg/resource"

	"helm.sh/helm/v4/pkg/kube"
)

// Placeholder is a field that a manifest declares without a value.
type placeholder struct {
	// Holder is the map of the manifest that has the field.
	holder map[string]any
	key    string
	// Owned has the paths under which managedFields may list the field.
	owned [][]string
	// HolderIn finds the same map in the live object.
	holderIn func(live map[string]any) map[string]any
}

// Filled has the placeholders of a manifest that somebody else has filled, and the live object.
type filled struct {
	fields []placeholder
	live   map[string]any
}

// During runs a patch with the live values in the manifest. A patch removes what the manifest leaves out.
func (f filled) during(patch func() error) error {
	for _, each := range f.fields {
		if value, has := each.holderIn(f.live)[each.key]; has {
			each.holder[each.key] = value
			defer delete(each.holder, each.key)
		}
	}
	return patch()
}

// LeaveFilled takes the placeholders out of a manifest that somebody else has filled, such as the key of a Secret or a
// webhook's CA bundle. Applying them would empty them again. What is not to stay, the operator has handed to Helm before.
func leaveFilled(target *resource.Info) (filled, error) {
	found := placeholders(contentOf(target))
	if len(found) == 0 {
		return filled{}, nil
	}
	live, err := helperFor(target).Get(target.Namespace, target.Name)
	if apierrors.IsNotFound(err) {
		return filled{}, nil
	}
	if err != nil {
		return filled{}, err
	}
	left := filled{live: live.(*unstructured.Unstructured).Object}
	for _, entry := range live.(*unstructured.Unstructured).GetManagedFields() {
		var fields map[string]any
		if entry.Manager == kube.ManagedFieldsManager || entry.FieldsV1 == nil || json.Unmarshal(entry.FieldsV1.Raw, &fields) != nil {
			continue
		}
		for _, each := range found {
			if slices.ContainsFunc(each.owned, func(path []string) bool { return mapAt(fields, path...) != nil }) {
				delete(each.holder, each.key)
				left.fields = append(left.fields, each)
			}
		}
	}
	return left, nil
}

func placeholders(object *unstructured.Unstructured) []placeholder {
	var found []placeholder
	at := func(path ...string) func(map[string]any) map[string]any {
		return func(content map[string]any) map[string]any { return mapAt(content, path...) }
	}
	bundleIn := func(holder map[string]any, holderIn func(map[string]any) map[string]any, owned ...string) {
		// The last is a line break, for servers that demanded a value. policy/plans/writers.py has the same.
		if bundle, has := holder["caBundle"]; has && (bundle == nil || bundle == "" || bundle == "Cg==") {
			found = append(found, placeholder{holder, "caBundle", [][]string{append(owned, "f:caBundle")}, holderIn})
		}
	}
	switch object.GroupVersionKind().GroupKind().String() {
	case "Secret", "ConfigMap":
		for _, field := range []string{"data", "binaryData", "stringData"} {
			holder := mapAt(object.Object, field)
			for key, value := range holder {
				if value == nil || value == "" {
					owned := [][]string{{"f:data", "f:" + key}, {"f:binaryData", "f:" + key}, {"f:stringData", "f:" + key}}
					found = append(found, placeholder{holder, key, owned, at(field)})
				}
			}
		}
	case "MutatingWebhookConfiguration.admissionregistration.k8s.io", "ValidatingWebhookConfiguration.admissionregistration.k8s.io":
		webhooks, _ := object.Object["webhooks"].([]any)
		for _, each := range webhooks {
			webhook, _ := each.(map[string]any)
			name, _ := json.Marshal(map[string]any{"name": webhook["name"]})
			holderIn := func(live map[string]any) map[string]any { return clientConfigOf(live, webhook["name"]) }
			bundleIn(mapAt(webhook, "clientConfig"), holderIn, "f:webhooks", "k:"+string(name), "f:clientConfig")
		}
	case "CustomResourceDefinition.apiextensions.k8s.io":
		holderIn := at("spec", "conversion", "webhook", "clientConfig")
		bundleIn(holderIn(object.Object), holderIn, "f:spec", "f:conversion", "f:webhook", "f:clientConfig")
	case "APIService.apiregistration.k8s.io":
		bundleIn(mapAt(object.Object, "spec"), at("spec"), "f:spec")
	}
	return found
}

func clientConfigOf(configuration map[string]any, name any) map[string]any {
	webhooks, _ := configuration["webhooks"].([]any)
	for _, each := range webhooks {
		if webhook, _ := each.(map[string]any); webhook["name"] == name {
			return mapAt(webhook, "clientConfig")
		}
	}
	return nil
}

// MapAt returns the map itself, not a copy; nil if there is none.
func mapAt(value map[string]any, path ...string) map[string]any {
	for _, key := range path {
		value, _ = value[key].(map[string]any)
	}
	return value
}
