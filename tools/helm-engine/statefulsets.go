package main

import (
	"context"
	"strconv"
	"strings"
	"time"

	appsv1 "k8s.io/api/apps/v1"
	corev1 "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/client-go/kubernetes"
)

// How often the pods of a StatefulSet are looked at while it is not ready.
const stuckPodsInterval = 2 * time.Second

// How long a pod of the revision that last worked may be unready during a rollout before it is replaced out of turn.
const stuckAfter = time.Minute

// ReplaceStuckPods deletes pods that keep a StatefulSet from rolling out, until the context ends. Its controller waits for
// a pod to become ready before it replaces it, even if that pod is what the rollback or the fix is about. Kubernetes calls
// the remedy a forced rollback. The pod's volumes stay.
func replaceStuckPods(ctx context.Context, clients kubernetes.Interface, namespace, name string) {
	began := time.Now()
	for {
		select {
		case <-time.After(stuckPodsInterval):
		case <-ctx.Done():
			return
		}
		// After an error, the next round tries again, and at last the wait reports that the pods are not ready.
		set, err := clients.AppsV1().StatefulSets(namespace).Get(ctx, name, metav1.GetOptions{})
		if err != nil || set.Status.ObservedGeneration != set.Generation {
			continue
		}
		selector := metav1.FormatLabelSelector(set.Spec.Selector)
		pods, err := clients.CoreV1().Pods(namespace).List(ctx, metav1.ListOptions{LabelSelector: selector})
		if err != nil {
			continue
		}
		if pod := stuckPod(set, pods.Items, began); pod != nil {
			unchanged := &metav1.Preconditions{UID: &pod.UID, ResourceVersion: &pod.ResourceVersion}
			_ = clients.CoreV1().Pods(namespace).Delete(ctx, pod.Name, metav1.DeleteOptions{Preconditions: unchanged})
		}
	}
}

// StuckPod returns a pod that is not ready and that the rollout is going to replace anyway; nil if there is none. A pod of
// the revision that last worked is chosen only while all new pods are ready, and not for a short interruption.
func stuckPod(set *appsv1.StatefulSet, pods []corev1.Pod, began time.Time) *corev1.Pod {
	strategy := set.Spec.UpdateStrategy
	if strategy.Type == appsv1.OnDeleteStatefulSetStrategyType {
		return nil
	}
	partition := 0
	if strategy.RollingUpdate != nil && strategy.RollingUpdate.Partition != nil {
		partition = int(*strategy.RollingUpdate.Partition)
	}
	if set.Spec.Ordinals != nil {
		partition += int(set.Spec.Ordinals.Start)
	}
	var old *corev1.Pod
	replacing := false
	for i := range pods {
		pod := &pods[i]
		since, ready := readiness(pod)
		ordinal, err := strconv.Atoi(strings.TrimPrefix(pod.Name, set.Name+"-"))
		switch revision := pod.Labels[appsv1.StatefulSetRevisionLabel]; {
		case !metav1.IsControlledBy(pod, set) || err != nil || ordinal < partition:
		case pod.DeletionTimestamp != nil:
			replacing = true
		case ready:
		case revision == set.Status.UpdateRevision:
			replacing = true
		case revision != set.Status.CurrentRevision:
			return pod
		case since.Before(began) || time.Since(since) > stuckAfter:
			old = pod
		}
	}
	if replacing {
		return nil
	}
	return old
}

// Readiness tells whether a pod is ready, and since when that is so.
func readiness(pod *corev1.Pod) (time.Time, bool) {
	for _, condition := range pod.Status.Conditions {
		if condition.Type == corev1.PodReady {
			return condition.LastTransitionTime.Time, condition.Status == corev1.ConditionTrue
		}
	}
	return pod.CreationTimestamp.Time, false
}
