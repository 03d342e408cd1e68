package main

import (
	"slices"
	"testing"
	"time"

	"k8s.io/apimachinery/pkg/apis/meta/v1/unstructured"

	"helm.sh/helm/v4/pkg/release/common"
)

func TestWhatAnUpgradeDeletesOfAFailedRevision(t *testing.T) {
	type example struct {
		live *unstructured.Unstructured
		// InChart tells that the next revision has the object, too.
		inChart, isDeleted bool
	}
	inWorlds(t, map[string]example{
		"what only that one has":        {object("Service/new", ours), false, true},
		"not what the next one has":     {object("Service/new", ours), true, false},
		"not that of another release":   {object("Service/new", ofAnother), false, false},
		"not that of a namesake":        {object("Service/new", ofNamesake), false, false},
		"not what Helm has not applied": {object("Service/new"), false, false},
		"not what asks to stay":         {object("Service/new", ours, asksToStay), false, false},
		"no data":                       {object("PersistentVolumeClaim/new", ours), false, false},
		"a failed Job, to run it again": {object("Job/migrate", ours, jobFailed), true, true},
		"no failed Job of others":       {object("Job/migrate", ofAnother, jobFailed), false, false},
		"no complete Job":               {object("Job/migrate", ours, jobComplete), true, false},
		"no Job that runs":              {object("Job/migrate", ours, jobRunning), true, false},
		"a failed pod, to run it again": {object("Pod/migrate", ours, podFailed), true, true},
		"no ready pod":                  {object("Pod/migrate", ours, podReady), true, false},
		"nothing else that has failed":  {object("Database/db", ours, jobFailed, podFailed), true, false},
	}, func(w *world, each example) {
		name := keyOfObject(each.live)
		w.deployed()
		w.record(common.StatusFailed, object(name))
		w.record(common.StatusFailed, object(name), object("Job/never-created"))
		w.add(each.live)
		w.start(name)
		var chart objects
		if each.inChart {
			chart = objects{object(name)}
		}

		must(w.upgrade(chart))

		w.equal("deleted", w.sent("DELETE"), onlyIf(each.isDeleted, name))
		w.equal("exists", w.objects[name] != nil, each.inChart || !each.isDeleted)
	})
}

func TestAPodThatHasFailedSinceItWasDeployedStopsNoUpgrade(t *testing.T) {
	type example struct {
		state     string
		flags     names
		isDeleted bool
	}
	inWorlds(t, map[string]example{
		"it is replaced":                 {podFailed, nil, true},
		"unless nothing waits for it":    {podFailed, names{"--no-wait-for=Pod/*"}, false},
		"a ready one stays":              {podReady, nil, false},
		"one that has succeeded as well": {podSucceeded, nil, false},
	}, func(w *world, each example) {
		const name = "Pod/worker"
		w.deployed(object(name))
		w.add(object(name, ours, each.state))
		w.start(name)

		must(w.upgrade(objects{object(name)}, each.flags...))

		w.equal("deleted", w.sent("DELETE"), onlyIf(each.isDeleted, name))
	})
}

func TestAFailedPodThatDoesNotGoAwayHoldsUpOnlyAnUpgrade(t *testing.T) {
	type example struct {
		// Earlier is what the first revision has besides the Service.
		earlier     objects
		goesForward bool
		took        time.Duration
		failure     string
	}
	service, pod := object("Service/web"), object("Pod/worker")
	inWorlds(t, map[string]example{
		"an upgrade applies nothing":          {goesForward: true, took: 2 * time.Minute, failure: "its pods have not stopped"},
		"a rollback without it succeeds":      {},
		"a rollback with it applies the rest": {earlier: objects{pod}, took: 45 * time.Second, failure: "Pod Failed"},
	}, func(w *world, each example) {
		w.deployed(append(each.earlier, service)...)
		w.record(common.StatusFailed, service, pod)
		w.add(merged(pod, ours, podFailed, neverGoes))
		var err error
		if each.goesForward {
			_, err = w.upgrade(objects{service, pod})
		} else {
			_, err = w.rollback(1)
		}
		w.equal("applied", slices.Contains(w.sent("APPLY"), "Service/web"), !each.goesForward)
		w.took(each.took)
		w.failsWith(err, each.failure)
	})
}

func TestOnlyFailuresSinceTheLastDeploymentLeaveSomethingBehind(t *testing.T) {
	const deployed, failed, superseded = common.StatusDeployed, common.StatusFailed, common.StatusSuperseded
	type example struct {
		statuses []common.Status
		want     []int
	}
	inWorlds(t, map[string]example{
		"a failed installation":   {[]common.Status{failed}, []int{1}},
		"failures in a row":       {[]common.Status{failed, deployed, failed, failed}, []int{3, 4}},
		"a failure that is fixed": {[]common.Status{superseded, failed, deployed}, nil},
		"a refused rollback":      {[]common.Status{superseded, superseded, failed}, []int{3}},
		"an unfinished revision":  {[]common.Status{deployed, common.StatusPendingUpgrade}, nil},
	}, func(w *world, each example) {
		for _, status := range each.statuses {
			w.record(status)
		}
		var got []int
		for _, revision := range w.client().history.failedSinceDeployed() {
			got = append(got, revision.Version)
		}
		w.equal("revisions", got, each.want)
	})
}
