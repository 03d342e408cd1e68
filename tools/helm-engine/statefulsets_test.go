package main

import (
	"fmt"
	"testing"
	"time"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"
)

func TestWhichPodsOfAStatefulSetAreReplacedOutOfTurn(t *testing.T) {
	set := object("StatefulSet/db", twoReplicas, "{metadata: {uid: db}, spec: {selector: {matchLabels: {app: db}}}}",
		"status: {observedGeneration: 2, currentRevision: worked, updateRevision: new}")
	pod := func(name, revision string, parts ...string) *unstructured.Unstructured {
		metadata := "metadata: {labels: {app: db, controller-revision-hash: %s}, ownerReferences: [{uid: db, controller: true}], creationTimestamp: '1999-01-01T00:00:00Z'}"
		return merged(object("Pod/"+name, fmt.Sprintf(metadata, revision)), parts...)
	}
	// The wait begins at midnight.
	const unreadyLater = "status: {conditions: [{type: PodScheduled, status: 'True'}, {type: Ready, status: 'False', lastTransitionTime: '2000-01-01T00:00:01Z'}]}"
	const partition = "spec: {updateStrategy: {rollingUpdate: {partition: 1}}}"
	const fromFive = "spec: {ordinals: {start: 5}}"
	type example struct {
		set     names
		pods    objects
		wait    time.Duration
		refused refused
		deleted names
	}
	inWorlds(t, map[string]example{
		"one of a failed revision":                  {pods: objects{pod("db-0", "failed")}, deleted: names{"Pod/db-0"}},
		"one of a failed revision, beside new ones": {pods: objects{pod("db-0", "new"), pod("db-1", "failed")}, deleted: names{"Pod/db-1"}},
		"no ready one":                              {pods: objects{pod("db-0", "worked", podReady), pod("db-1", "failed", podReady)}},
		"no new one":                                {pods: objects{pod("db-0", "new")}},
		"none that is being deleted":                {pods: objects{pod("db-0", "failed", beingDeleted)}},
		"none of another owner":                     {pods: objects{pod("db-0", "failed", "metadata: {ownerReferences: [{uid: other, controller: true}]}")}},
		"none without an ordinal":                   {pods: objects{pod("db-debug", "failed")}},
		"none with OnDelete":                        {set: names{onDelete}, pods: objects{pod("db-0", "failed")}},
		"none before the controller saw the change": {set: names{"metadata: {generation: 3}"}, pods: objects{pod("db-0", "failed")}},
		"one with a rollingUpdate without partition": {
			set: names{"spec: {updateStrategy: {rollingUpdate: {maxUnavailable: 1}}}"}, pods: objects{pod("db-0", "failed")}, deleted: names{"Pod/db-0"},
		},
		"none below the partition": {set: names{partition}, pods: objects{pod("db-0", "failed"), pod("db-1", "failed")}, deleted: names{"Pod/db-1"}},
		"none below a partition that counts from the first ordinal": {
			set: names{partition, fromFive}, pods: objects{pod("db-5", "failed"), pod("db-6", "failed")}, deleted: names{"Pod/db-6"},
		},
		"an old one that was unready before":       {pods: objects{pod("db-0", "worked"), pod("db-1", "new", podReady)}, deleted: names{"Pod/db-0"}},
		"no old one while a new one starts":        {pods: objects{pod("db-0", "worked"), pod("db-1", "new")}},
		"no old one while another is deleted":      {pods: objects{pod("db-0", "worked"), pod("db-1", "worked", podReady, beingDeleted)}},
		"no old one that is unready for a moment":  {pods: objects{pod("db-0", "worked", unreadyLater)}, wait: 61 * time.Second},
		"an old one that is unready over a minute": {pods: objects{pod("db-0", "worked", unreadyLater)}, wait: 63 * time.Second, deleted: names{"Pod/db-0"}},
		"none if the StatefulSet cannot be read":   {pods: objects{pod("db-0", "failed")}, refused: refused{"GET StatefulSet/db": unavailable}},
		"none of a StatefulSet that was ready":     {set: names{"spec: {paused: true}"}, pods: objects{pod("db-0", "failed")}},
	}, func(w *world, each example) {
		live, job := merged(set, each.set...), object("Job/keeps-it-waiting")
		w.add(append(each.pods, live, job)...)
		w.refuse(each.refused)
		applied := objects{merged(live, "status: {observedGeneration: 1}"), job}

		w.failsWith((&waiter{client: w.client()}).WaitWithJobs(w.build(applied...), max(each.wait, 5*time.Second)), "deadline exceeded")

		w.equal("deleted", w.deleted(), each.deleted)
		for _, options := range w.deletions {
			// Otherwise the pod could have become ready, or been replaced, since it was judged.
			w.equal("has preconditions", options.Preconditions.UID != nil && options.Preconditions.ResourceVersion != nil, true)
		}
	})
}
