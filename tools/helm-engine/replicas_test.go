package main

import (
	"fmt"
	"testing"

	apierrors "k8s.io/apimachinery/pkg/api/errors"
	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
	"k8s.io/apimachinery/pkg/runtime/schema"
)

func TestWhoDecidesTheNumberOfReplicas(t *testing.T) {
	const byAutoscaler, byHand = "kube-controller-manager", "kubectl"
	replicas := func(count int64) string { return fmt.Sprintf("spec: {replicas: %d}", count) }
	unscaled := object("Deployment/web", "spec: {paused: true}")
	web := func(count int64) *unstructured.Unstructured { return merged(unscaled, replicas(count)) }
	autoscaler := object("HorizontalPodAutoscaler/web", "spec: {scaleTargetRef: {kind: Deployment, name: web}}")
	keda := object("ScaledObject/web", "spec: {scaleTargetRef: {name: web}}")
	ofKeda := merged(autoscaler, "metadata: {name: keda-hpa-web, ownerReferences: [{kind: ScaledObject, name: web, controller: true}]}")
	type example struct {
		before, after objects
		other         *unstructured.Unstructured
		// Scaler has set the number to scaledTo between the two revisions.
		scaler   string
		scaledTo int64
		refused  refused
		want     int64
		failure  string
	}
	inWorlds(t, map[string]example{
		"the chart, without an autoscaler":        {before: objects{web(2)}, after: objects{web(3)}, scaler: byHand, scaledTo: 7, want: 3},
		"the chart, for a new workload":           {after: objects{web(3), autoscaler}, want: 3},
		"the autoscaler":                          {before: objects{web(2), autoscaler}, after: objects{web(3), autoscaler}, scaler: byAutoscaler, scaledTo: 7, want: 7},
		"the autoscaler, before it has acted":     {before: objects{web(2), autoscaler}, after: objects{web(3), autoscaler}, want: 2},
		"the autoscaler that a release adds":      {before: objects{web(2)}, after: objects{unscaled, autoscaler}, want: 2},
		"KEDA, also at zero":                      {before: objects{web(2), keda}, after: objects{web(3), keda}, scaler: "keda", want: 0},
		"the chart, with zero":                    {before: objects{web(2), autoscaler}, after: objects{web(0), autoscaler}, scaler: byAutoscaler, scaledTo: 7, want: 0},
		"the chart, after zero":                   {before: objects{web(0), autoscaler}, after: objects{web(3), autoscaler}, want: 3},
		"the chart, after scaling by hand":        {before: objects{web(2), autoscaler}, after: objects{web(3), autoscaler}, scaler: byHand, scaledTo: 7, want: 3},
		"the person, if the chart has no number":  {before: objects{web(2)}, after: objects{unscaled, autoscaler}, scaler: byHand, scaledTo: 7, want: 7},
		"the chart that removes the autoscaler":   {before: objects{web(2), autoscaler}, after: objects{web(3)}, scaler: byAutoscaler, scaledTo: 7, want: 3},
		"the chart that removes KEDA":             {before: objects{web(2), keda}, after: objects{web(3)}, other: ofKeda, scaler: byAutoscaler, scaledTo: 7, want: 3},
		"an autoscaler outside of the release":    {before: objects{web(2)}, after: objects{web(3)}, other: autoscaler, want: 2},
		"an outside one beside the release's own": {before: objects{web(2), autoscaler}, after: objects{web(3)}, other: merged(autoscaler, "metadata: {name: other}"), want: 2},
		"an autoscaler that moves elsewhere":      {before: objects{web(2), merged(autoscaler, annotated("lockflight.dev/spared", "true"))}, after: objects{web(3)}, want: 2},
		"no autoscaler of another workload":       {before: objects{web(2)}, after: objects{web(3), merged(autoscaler, "spec: {scaleTargetRef: {name: api}}")}, want: 3},
		"no autoscaler of another kind":           {before: objects{web(2)}, after: objects{web(3), merged(autoscaler, "spec: {scaleTargetRef: {kind: StatefulSet}}")}, want: 3},
		"no autoscaler in another namespace":      {before: objects{web(2)}, after: objects{web(3), merged(autoscaler, "metadata: {namespace: bank}")}, want: 3},
		"its own, if others may not be listed":    {before: objects{web(2)}, after: objects{web(3), autoscaler}, refused: refused{"LIST HorizontalPodAutoscaler": forbidden}, want: 2},
		"nobody, if autoscalers cannot be listed": {before: objects{web(2)}, after: objects{web(3)}, refused: refused{"LIST HorizontalPodAutoscaler": unavailable}, want: 2, failure: "no answer"},
		"nobody, if the workload cannot be read":  {before: objects{web(2)}, after: objects{web(3), autoscaler}, refused: refused{"GET Deployment/web": unavailable}, want: 2, failure: "no answer"},
	}, func(w *world, each example) {
		must(w.upgrade(each.before))
		w.add(each.other)
		// The controller of Deployments has the same name as that of autoscalers.
		w.edit(byAutoscaler, "Deployment/web", "status: {replicas: 2}")
		if each.scaler != "" {
			w.edit(each.scaler, "Deployment/web", replicas(each.scaledTo))
		}
		w.refuse(each.refused)

		_, err := w.upgrade(each.after)

		w.failsWith(err, each.failure)
		w.equal("replicas", w.field("Deployment/web", "spec", "replicas"), each.want)
	})

	type handOver struct {
		refusal *apierrors.StatusError
		failure string
	}
	inWorlds(t, map[string]handOver{
		"the autoscaler that acts during the handover": {apierrors.NewConflict(schema.GroupResource{}, "web", unavailable), ""},
		"nobody, if the handover fails":                {unavailable, "no answer"},
	}, func(w *world, each handOver) {
		must(w.upgrade(objects{web(2)}))
		w.refuse(refused{"APPLY Deployment/web": each.refusal})
		after := w.build(web(3), autoscaler)

		w.failsWith(w.client().keepReplicas(w.build(web(2)), after), each.failure)

		_, setsReplicas := replicasOf(after[0])
		w.equal("sets replicas", setsReplicas, each.failure != "")
	})
}
