package main

import (
	"testing"

	releasev1 "helm.sh/helm/v4/pkg/release/v1"
)

func TestARepairTouchesOnlyWhatHasDrifted(t *testing.T) {
	inWorld(t, func(w *world) {
		const data = "data: {drifted: chart, permitted: chart}"
		must(w.upgrade(objects{object("ConfigMap/web", data), object("ConfigMap/bank/web", data), object("Job/migrate")}))
		w.remove("Job/migrate")
		w.edit("kubectl", "ConfigMap/web", "data: {drifted: person, permitted: person}")
		w.requests = nil

		must(w.rollback(1, "--repair", "--only=ConfigMap/web", `--spare={"kind": "ConfigMap", "name": "web", "path": ["data", "permitted"], "value": "person"}`))

		w.equal("applied", w.sent("APPLY"), names{"ConfigMap/web"})
		w.equal("deleted", w.deleted(), names(nil))
		w.equal("data", w.field("ConfigMap/web", "data"), fieldMap{"drifted": "chart", "permitted": "person"})
		manifest := func(revision int) string {
			return must(w.storage().Get(releaseName, revision)).(*releasev1.Release).Manifest
		}
		w.equal("the record", manifest(2), manifest(1))
	})
}
