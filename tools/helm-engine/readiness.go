package main

import (
	"context"
	"fmt"

	"github.com/fluxcd/cli-utils/pkg/kstatus/status"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/client-go/kubernetes"
)

// StatusOf tells whether an object is ready: as kstatus does, except for objects that by design do not become so,
// and for Jobs and pods, whose result counts.
func statusOf(object *unstructured.Unstructured) status.Result {
	strategy, _, _ := unstructured.NestedString(object.Object, "spec", "updateStrategy", "type")
	switch kind := object.GetKind(); {
	case isSuspended(object):
		return current("Suspended")
	case kind == "Job" && object.GroupVersionKind().Group == "batch":
		return jobStatus(object)
	case kind == "Pod" && object.GroupVersionKind().Group == "" && hasFailed(object):
		// For kstatus, a pod that has ended is ready, whatever its result.
		return status.Result{Status: status.FailedStatus, Message: "Pod Failed"}
	case kind == "DaemonSet" && strategy == "OnDelete":
		return current("Its pods are replaced when somebody deletes them")
	case kind == "Rollout" && object.GroupVersionKind().Group == "argoproj.io":
		// Kstatus cannot read its status, and its steps may take hours.
		return current("The operator follows its canary")
	case kind == "HorizontalPodAutoscaler":
		return current("It has metrics only once the pods have run for a while")
	}
	result, err := status.Compute(object)
	if err != nil {
		return status.Result{Status: status.UnknownStatus, Message: err.Error()}
	}
	return *result
}

// IsSuspended tells that the manifest asks the object's controller to do nothing, as for a paused Deployment.
func isSuspended(object *unstructured.Unstructured) bool {
	for _, field := range []string{"paused", "suspend", "suspended"} {
		if value, _, _ := unstructured.NestedBool(object.Object, "spec", field); value {
			return true
		}
	}
	return false
}

// JobStatus is ready when a Job has completed; for kstatus it is when the Job has started.
func jobStatus(job *unstructured.Unstructured) status.Result {
	object, err := status.GetObjectWithConditions(job.Object)
	if err != nil {
		return status.Result{Status: status.UnknownStatus, Message: err.Error()}
	}
	for _, condition := range object.Status.Conditions {
		if condition.Status == "True" && condition.Type == "Complete" {
			return current("Job Completed")
		}
		if condition.Status == "True" && condition.Type == "Failed" {
			return status.Result{Status: status.FailedStatus, Message: "Job Failed"}
		}
	}
	return status.Result{Status: status.InProgressStatus, Message: "Job in progress"}
}

// WaitsForConsumer returns true once the cluster says that a claim gets its volume only with the first pod that uses it,
// which may be that of a CronJob. Workloads that use it are waited for anyway. A deployer cannot read StorageClasses.
func waitsForConsumer(ctx context.Context, clients kubernetes.Interface, claim *unstructured.Unstructured) bool {
	selector := fmt.Sprintf("involvedObject.uid=%s,reason=WaitForFirstConsumer", claim.GetUID())
	for ; ctx.Err() == nil; pause(ctx) {
		events, err := clients.CoreV1().Events(claim.GetNamespace()).List(ctx, metav1.ListOptions{FieldSelector: selector})
		if err == nil && len(events.Items) > 0 {
			return true
		}
		pause(ctx)
	}
	return false
}

// HasLostVolume tells that a claim was bound, and its volume is gone. The event of its first pod may still exist.
func hasLostVolume(claim *unstructured.Unstructured) bool {
	phase, _, _ := unstructured.NestedString(claim.Object, "status", "phase")
	return phase == "Lost"
}

func current(message string) status.Result {
	return status.Result{Status: status.CurrentStatus, Message: message}
}
