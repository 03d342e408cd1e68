package main

import (
	"testing"

	"helm.sh/helm/v4/pkg/release/common"
)

func TestARollbackToKindsThatAreNoLongerServed(t *testing.T) {
	const paused = "spec: {paused: true}"
	gone := object("Scrape/web", "apiVersion: retired.example.com/v1")
	type example struct {
		earlier, running objects
		flags, applied   names
		failure          string
	}
	inWorlds(t, map[string]example{
		"uses a served version":              {earlier: objects{object("Deployment/web", paused, "apiVersion: apps/v1beta2")}, applied: names{"Deployment/web"}},
		"uses the group that a kind went to": {earlier: objects{object("Deployment/web", paused, "apiVersion: extensions/v1beta1")}, applied: names{"Deployment/web"}},
		"takes no namesake for that kind":    {earlier: objects{object("Deployment/web", paused, ofNoAddOn)}, failure: "no matches for kind"},
		"fails for a kind that is gone":      {earlier: objects{gone, object("Service/web")}, failure: "no matches for kind"},
		"leaves out what the operator names": {earlier: objects{gone, object("Service/web")}, flags: names{"--leave-out=Scrape.retired.example.com"}, applied: names{"Service/web"}},
		"leaves out what Kubernetes removed": {earlier: objects{object("PodSecurityPolicy/web", "apiVersion: policy/v1beta1"), object("Service/web")}, applied: names{"Service/web"}},
		"ignores them in what it replaces":   {earlier: objects{object("Service/web")}, running: objects{gone}, applied: names{"Service/web"}},
	}, func(w *world, each example) {
		w.record(common.StatusSuperseded, each.earlier...)
		w.record(common.StatusDeployed, each.running...)
		_, err := w.rollback(1, each.flags...)
		w.failsWith(err, each.failure)
		w.equal("applied", w.sent("APPLY"), each.applied)
	})
}

func TestOnlyTheNewChartHasToUseServedVersions(t *testing.T) {
	served := object("Deployment/web", "spec: {paused: true}")
	removed := merged(served, "apiVersion: apps/v1beta2")
	type example struct {
		chart   objects
		failure string
	}
	inWorlds(t, map[string]example{
		"a served one":  {objects{served}, ""},
		"a removed one": {objects{removed}, "no matches for kind"},
	}, func(w *world, each example) {
		w.record(common.StatusDeployed, removed)
		w.add(merged(served, ours))
		_, err := w.upgrade(each.chart)
		w.failsWith(err, each.failure)
		w.equal("deleted", w.deleted(), names(nil))
	})
}
