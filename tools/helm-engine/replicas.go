package main

import (
	"encoding/json"
	"slices"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/types"
	"k8s.io/cli-runtime/pkg/resource"

	"helm.sh/helm/v4/pkg/kube"
)

// The field manager that holds the number of replicas until the autoscaler changes it.
const handover = "lockflight-autoscaled"

// The field managers of autoscalers. For drift, policy/targets/drift/field_managers.py has the same list.
var autoscalers = []string{"kube-controller-manager", "k3s", "keda", handover}

type workload struct{ namespace, kind, name string }

// KeepReplicas takes spec.replicas out of the manifests of workloads that have an autoscaler after this action, so that
// they keep the number they have. A manifest with 0 replicas still stops its workload.
func (c *kubeClient) keepReplicas(original, target kube.ResourceList) error {
	scaled, listed := map[workload]bool{}, map[string]bool{}
	for _, info := range target {
		if kind := kindOf(info); kind == "HorizontalPodAutoscaler" || kind == "ScaledObject" {
			name, _, _ := unstructured.NestedString(contentOf(info).Object, "spec", "scaleTargetRef", "name")
			kind, _, _ := unstructured.NestedString(contentOf(info).Object, "spec", "scaleTargetRef", "kind")
			if kind == "" {
				kind = "Deployment"
			}
			scaled[workload{info.Namespace, kind, name}] = true
		}
	}
	for _, info := range c.touched(target) {
		wanted, has := replicasOf(info)
		// A workload that the revision before lacks may come from another component.
		if _, had := replicasOf(original.Get(info)); !(has || had) || (has && wanted == 0) {
			continue
		}
		if !listed[info.Namespace] {
			listed[info.Namespace] = true
			if err := c.findOtherAutoscalers(info.Namespace, original, scaled); err != nil {
				return err
			}
		}
		if scaled[workload{info.Namespace, kindOf(info), info.Name}] {
			if err := leaveToAutoscaler(info, has); err != nil {
				return objectError(info, err)
			}
		}
	}
	return nil
}

// FindOtherAutoscalers adds the workloads of autoscalers that do not belong to this Helm release.
func (c *kubeClient) findOtherAutoscalers(namespace string, original kube.ResourceList, scaled map[workload]bool) error {
	options := metav1.ListOptions{ResourceVersion: "0"}
	found, err := c.clients.AutoscalingV2().HorizontalPodAutoscalers(namespace).List(c.session.ctx, options)
	if apierrors.IsForbidden(err) {
		// Such a deployer knows only the autoscalers of its chart.
		return nil
	}
	if err != nil {
		return err
	}
	for _, autoscaler := range found.Items {
		kind, name := "HorizontalPodAutoscaler", autoscaler.Name
		if owner := metav1.GetControllerOf(&autoscaler); owner != nil {
			kind, name = owner.Kind, owner.Name
		}
		isOwn := slices.ContainsFunc(original, func(own *resource.Info) bool { return kindOf(own) == kind && own.Name == name })
		// The operator spares an autoscaler only if another component gets it.
		if !isOwn || autoscaler.Annotations["lockflight.dev/spared"] != "" {
			scaled[workload{namespace, autoscaler.Spec.ScaleTargetRef.Kind, autoscaler.Spec.ScaleTargetRef.Name}] = true
		}
	}
	return nil
}

func leaveToAutoscaler(target *resource.Info, hasReplicas bool) error {
	object, err := helperFor(target).Get(target.Namespace, target.Name)
	if apierrors.IsNotFound(err) {
		return nil
	}
	if err != nil {
		return err
	}
	live := object.(*unstructured.Unstructured)
	running, _, _ := unstructured.NestedInt64(live.Object, "spec", "replicas")
	owners := replicaOwners(live)
	if !slices.ContainsFunc(owners, func(owner string) bool { return slices.Contains(autoscalers, owner) }) {
		byHand := slices.ContainsFunc(owners, func(owner string) bool { return owner != kube.ManagedFieldsManager })
		if (byHand && hasReplicas) || running == 0 {
			// The number is drift, or the workload is stopped, which an autoscaler does not undo.
			return nil
		}
		// The API server would reset a field to 1 that loses its only owner.
		if err := handOver(target, running); err != nil && !apierrors.IsConflict(err) {
			return err
		}
	}
	unstructured.RemoveNestedField(contentOf(target).Object, "spec", "replicas")
	return nil
}

// HandOver fails with a conflict if the autoscaler has just changed the number, which then is its own.
func handOver(target *resource.Info, replicas int64) error {
	patch, err := json.Marshal(map[string]any{
		"apiVersion": contentOf(target).GetAPIVersion(),
		"kind":       kindOf(target),
		"metadata":   map[string]any{"name": target.Name},
		"spec":       map[string]any{"replicas": replicas},
	})
	if err != nil {
		return err
	}
	_, err = helperFor(target).WithFieldManager(handover).Patch(target.Namespace, target.Name, types.ApplyPatchType, patch, nil)
	return err
}

func replicaOwners(live *unstructured.Unstructured) []string {
	var owners []string
	for _, entry := range live.GetManagedFields() {
		var fields struct {
			Spec map[string]any `json:"f:spec"`
		}
		if entry.FieldsV1 != nil && json.Unmarshal(entry.FieldsV1.Raw, &fields) == nil && fields.Spec["f:replicas"] != nil {
			owners = append(owners, entry.Manager)
		}
	}
	return owners
}

func replicasOf(info *resource.Info) (int64, bool) {
	if info == nil {
		return 0, false
	}
	replicas, found, _ := unstructured.NestedInt64(contentOf(info).Object, "spec", "replicas")
	return replicas, found
}
