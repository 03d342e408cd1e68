package main

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/pflag"

	"helm.sh/helm/v4/pkg/action"
	"helm.sh/helm/v4/pkg/chart"
	"helm.sh/helm/v4/pkg/chart/common"
	"helm.sh/helm/v4/pkg/chart/loader"
	"helm.sh/helm/v4/pkg/cli/values"
	releasev1 "helm.sh/helm/v4/pkg/release/v1"
)

func init() {
	// Helm adds --api-versions to a built-in list, which has versions that clusters no longer serve.
	common.DefaultCapabilities.APIVersions = nil
}

// Template does what `helm template` does, with two differences. Charts see only the APIs in --api-versions. And a chart
// that refuses an upgrade when `lookup` finds nothing, such as its password, finds the objects of its own installation.
func template(ctx context.Context, args []string) (string, error) {
	rendered, isUpgrade, err := render(ctx, args, nil)
	if err != nil && isUpgrade {
		rendered, err = renderAfterInstallation(ctx, args)
	}
	if err != nil {
		return "", err
	}
	var text strings.Builder
	fmt.Fprintln(&text, strings.TrimSpace(rendered.Manifest))
	for _, hook := range rendered.Hooks {
		fmt.Fprintf(&text, "---\n# Source: %s\n%s\n", hook.Path, hook.Manifest)
	}
	return text.String(), nil
}

func renderAfterInstallation(ctx context.Context, args []string) (*releasev1.Release, error) {
	first, _, err := render(ctx, append(slices.Clone(args), "--is-upgrade=false"), nil)
	if err != nil {
		return nil, err
	}
	objects, err := objectsOf(first)
	if err != nil {
		return nil, err
	}
	upgraded, _, err := render(ctx, args, newInstallation(objects, first.Namespace))
	return upgraded, err
}

// Render renders the chart once, and tells whether that was for an upgrade. `lookup` finds what is installed, if not nil.
func render(ctx context.Context, args []string, installed installation) (*releasev1.Release, bool, error) {
	configuration := action.NewConfiguration()
	if installed != nil {
		configuration.CustomTemplateFuncs = map[string]any{"lookup": installed.lookup}
	}
	install := action.NewInstall(configuration)
	install.DryRunStrategy = action.DryRunClient
	install.Replace = true
	flags := newFlags()
	files := valuesFlag(flags)
	readImages := imagesFlags(flags)
	kubeVersion := flags.String("kube-version", "", "")
	apiVersions := flags.StringSlice("api-versions", common.DefaultVersionSet, "")
	flags.StringVar(&install.Namespace, "namespace", "", "")
	flags.BoolVar(&install.IncludeCRDs, "include-crds", false, "")
	flags.BoolVar(&install.IsUpgrade, "is-upgrade", false, "")
	if err := parse(flags, args, 2); err != nil {
		return nil, false, err
	}
	install.ReleaseName = flags.Arg(0)
	install.APIVersions = *apiVersions
	version, err := common.ParseKubeVersion(*kubeVersion)
	if err != nil {
		return nil, false, fmt.Errorf("invalid kube version '%s': %w", *kubeVersion, err)
	}
	install.KubeVersion = version
	planned, err := readImages()
	if err != nil {
		return nil, false, err
	}
	given, loaded, err := readChart(files, flags.Arg(1))
	if err != nil {
		return nil, false, err
	}
	result, err := install.RunWithContext(ctx, loaded, given)
	if err != nil {
		return nil, install.IsUpgrade, err
	}
	rendered := result.(*releasev1.Release)
	return rendered, install.IsUpgrade, planned.inRevision(rendered)
}

// NewFlags knows no flag yet. One that is not supported is an error, never ignored.
func newFlags() *pflag.FlagSet { return pflag.NewFlagSet("helm", pflag.ContinueOnError) }

func parse(flags *pflag.FlagSet, args []string, count int) error {
	if err := flags.Parse(args); err != nil {
		return err
	}
	if flags.NArg() != count {
		return fmt.Errorf("the command needs %d arguments, and got %d", count, flags.NArg())
	}
	return nil
}

func valuesFlag(flags *pflag.FlagSet) *values.Options {
	options := &values.Options{}
	flags.StringSliceVar(&options.ValueFiles, "values", nil, "")
	return options
}

// ReadChart reads the values, from files only, and the chart: anew for each command, because Helm changes it.
func readChart(files *values.Options, path string) (map[string]any, chart.Charter, error) {
	given, err := files.MergeValues(nil)
	if err != nil {
		return nil, nil, err
	}
	loaded, err := loader.Load(path)
	if err != nil {
		return nil, nil, err
	}
	accessor, err := chart.NewAccessor(loaded)
	if err != nil {
		return nil, nil, err
	}
	if kind := accessor.MetadataAsMap()["Type"]; kind != "" && kind != "application" {
		return nil, nil, fmt.Errorf("%s charts are not installable", kind)
	}
	if required := accessor.MetaDependencies(); len(required) > 0 {
		if err := action.CheckDependencies(loaded, required); err != nil {
			return nil, nil, fmt.Errorf("an error occurred while checking for chart dependencies. You may need to run "+
				"'helm dependency build' to fetch missing dependencies: %w", err)
		}
	}
	return given, loaded, nil
}
