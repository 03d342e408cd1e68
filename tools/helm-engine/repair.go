package main

import (
	"slices"
	"strings"

	"github.com/spf13/pflag"
	"k8s.io/cli-runtime/pkg/resource"

	"helm.sh/helm/v4/pkg/kube"
)

// Repair limits a rollback that corrects drift. Its revision still records the whole manifest. The operator decides what
// has drifted: see policy/plans/repair.py.
type repair struct {
	isLimited bool
	// Objects are the only ones that are applied and waited for, as KIND/NAME, or KIND/NAMESPACE/NAME in another namespace.
	objects []string
	// Spared has the live values of their fields that are no drift.
	spared *keptValues
}

// RepairFlags adds flags that the helm program does not have.
func repairFlags(flags *pflag.FlagSet) *repair {
	found := &repair{spared: valuesOfFlag(flags, "spare")}
	flags.BoolVar(&found.isLimited, "repair", false, "")
	flags.StringArrayVar(&found.objects, "only", nil, "")
	return found
}

// Touched returns those of the objects that this action applies.
func (c *kubeClient) touched(objects kube.ResourceList) kube.ResourceList {
	if !c.repair.isLimited {
		return objects
	}
	return objects.Filter(func(info *resource.Info) bool {
		return slices.ContainsFunc(c.repair.objects, func(name string) bool {
			if info.Namespaced() {
				return name == c.nameOf(info)
			}
			// The operator names the namespace of the manifest, even if the kind has none.
			return strings.HasPrefix(name, kindOf(info)+"/") && strings.HasSuffix(name, "/"+info.Name)
		})
	})
}

// SpareFields puts the spared values into objects that are about to be applied.
func (c *kubeClient) spareFields(objects kube.ResourceList) error {
	if !c.repair.isLimited {
		return nil
	}
	for _, info := range objects {
		if _, err := c.repair.spared.inObject(contentOf(info), c.Namespace); err != nil {
			return err
		}
	}
	return nil
}
