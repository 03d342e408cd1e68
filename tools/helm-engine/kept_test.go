package main

import (
	"fmt"
	"testing"

	releasev1 "helm.sh/helm/v4/pkg/release/v1"
)

func TestAKeptValueIsAppliedAndRecordedForItsObjectOnly(t *testing.T) {
	const size = `"path": ["spec", "size"], "value": "large"`
	type example struct {
		keep    string
		want    any
		failure string
	}
	cases := map[string]example{
		"the object":             {keep: `"group": "example.com", "kind": "Database", "name": "db", ` + size, want: "large"},
		"with its namespace":     {keep: `"group": "example.com", "kind": "Database", "name": "db", "namespace": "shop", ` + size, want: "large"},
		"a field that is absent": {keep: `"group": "example.com", "kind": "Database", "name": "db", "path": ["spec", "size"]`},
		"another group":          {keep: `"kind": "Database", "name": "db", ` + size, want: "small"},
		"another kind":           {keep: `"group": "example.com", "kind": "Cache", "name": "db", ` + size, want: "small"},
		"another name":           {keep: `"group": "example.com", "kind": "Database", "name": "other", ` + size, want: "small"},
		"another namespace":      {keep: `"group": "example.com", "kind": "Database", "name": "db", "namespace": "bank", ` + size, want: "small"},
		"a field below a text": {
			keep: `"group": "example.com", "kind": "Database", "name": "db", "path": ["spec", "size", "unit"], "value": 1`,
			want: "small", failure: "could not keep spec.size.unit",
		},
	}
	database := object("Database/db", "spec: {size: small}")
	for _, rendersAgain := range []bool{false, true} {
		inWorlds(t, cases, func(w *world, each example) {
			must(w.upgrade(objects{database}))
			flag := "--keep={" + each.keep + "}"
			var err error
			if rendersAgain {
				_, err = w.upgrade(objects{database}, flag)
			} else {
				_, err = w.rollback(1, flag)
			}

			w.failsWith(err, each.failure)
			w.equal("applied", w.field("Database/db", "spec", "size"), each.want)
			recorded := must(parseObjects(must(w.storage().Last(releaseName)).(*releasev1.Release).Manifest))
			w.equal("recorded", mapAt(recorded[0], "spec")["size"], each.want)
		})
	}
}

func TestAKeptValueIsRecordedInsideAList(t *testing.T) {
	const item = "{apiVersion: v1, kind: Service, metadata: {name: %s}}"
	revision := &releasev1.Release{Manifest: fmt.Sprintf("{apiVersion: v1, kind: List, items: ["+item+", "+item+"]}", "web", "api")}
	kept := keptValues{{Kind: "Service", Name: "web", Path: []string{"spec", "clusterIP"}, Value: "10.0.0.1"}}
	equal(t, "the error", kept.inRevision(revision), nil)
	recorded := must(parseObjects(revision.Manifest))
	equal(t, "the specs", []any{recorded[0]["spec"], recorded[1]["spec"]}, []any{fieldMap{"clusterIP": "10.0.0.1"}, nil})
}
