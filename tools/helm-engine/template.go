package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"

	"github.com/spf13/pflag"
	"k8s.io/apimachinery/pkg/util/json"
	"k8s.io/apimachinery/pkg/util/sets"

	"helm.sh/helm/v4/pkg/action"
	"helm.sh/helm/v4/pkg/chart"
	"helm.sh/helm/v4/pkg/chart/common"
	"helm.sh/helm/v4/pkg/chart/loader"
	"helm.sh/helm/v4/pkg/cli/values"
	kubefake "helm.sh/helm/v4/pkg/kube/fake"
	"helm.sh/helm/v4/pkg/release"
	releasecommon "helm.sh/helm/v4/pkg/release/common"
	releasev1 "helm.sh/helm/v4/pkg/release/v1"
	"helm.sh/helm/v4/pkg/storage"
	"helm.sh/helm/v4/pkg/storage/driver"
)

func init() {
	// Helm adds --api-versions to a built-in list, which has versions that clusters no longer serve.
	common.DefaultCapabilities.APIVersions = nil
}

// Template does what `helm template` does, with two differences. Charts see only the APIs in --api-versions. And a chart
// that refuses an upgrade when `lookup` finds nothing, such as its password, finds the objects of its own installation.
//
// The helm program has neither --installed, a file with the objects that `lookup` finds, nor --revision. With the first,
// the output ends with the Secrets that the chart has asked for in vain.
func template(ctx context.Context, args []string) (string, error) {
	if index := slices.Index(args, "--installed"); index >= 0 && index+1 < len(args) {
		return templateWithObjects(ctx, slices.Delete(slices.Clone(args), index, index+2), args[index+1])
	}
	rendered, isUpgrade, err := render(ctx, args, nil)
	if err != nil && isUpgrade {
		rendered, err = renderAfterInstallation(ctx, args)
	}
	if err != nil {
		return "", err
	}
	return manifestsOf(rendered), nil
}

func templateWithObjects(ctx context.Context, args []string, file string) (string, error) {
	text, err := os.ReadFile(file)
	if err != nil {
		return "", err
	}
	var given struct {
		Namespace string           `json:"namespace"`
		Objects   []map[string]any `json:"objects"`
	}
	if err := json.Unmarshal(text, &given); err != nil {
		return "", err
	}
	installed, missed := newInstallation(given.Objects, given.Namespace), sets.New[string]()
	rendered, _, err := render(ctx, args, func(apiVersion, kind, namespace, name string) (map[string]any, error) {
		found, err := installed.lookup(apiVersion, kind, namespace, name)
		if kind == "Secret" && len(found) == 0 {
			missed.Insert(fmt.Sprintf("# Secret not found: %q\n", namespace+"/"+name))
		}
		return found, err
	})
	if err != nil {
		return "", err
	}
	return manifestsOf(rendered) + strings.Join(sets.List(missed), ""), nil
}

func manifestsOf(rendered *releasev1.Release) string {
	var text strings.Builder
	fmt.Fprintln(&text, strings.TrimSpace(rendered.Manifest))
	for _, hook := range rendered.Hooks {
		fmt.Fprintf(&text, "---\n# Source: %s\n%s\n", hook.Path, hook.Manifest)
	}
	return text.String()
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
	upgraded, _, err := render(ctx, args, newInstallation(objects, first.Namespace).lookup)
	return upgraded, err
}

// Render renders the chart once, and tells whether that was for an upgrade. Without lookup, charts find nothing.
func render(ctx context.Context, args []string, lookup lookupFunction) (*releasev1.Release, bool, error) {
	configuration := action.NewConfiguration()
	if lookup != nil {
		configuration.CustomTemplateFuncs = map[string]any{"lookup": lookup}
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
	number := flags.Int("revision", 1, "")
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
	var result release.Releaser
	if *number > 1 {
		// An installation always renders revision 1, even as an upgrade.
		configuration.Capabilities = common.DefaultCapabilities.Copy()
		configuration.Capabilities.KubeVersion, configuration.Capabilities.APIVersions = *version, *apiVersions
		client := action.NewUpgrade(configuration)
		client.Namespace, client.DryRunStrategy, client.ResetValues = install.Namespace, action.DryRunClient, true
		if err = pretendRevision(configuration, install.ReleaseName, install.Namespace, *number-1); err == nil {
			result, err = client.RunWithContext(ctx, install.ReleaseName, loaded, given)
		}
	} else {
		result, err = install.RunWithContext(ctx, loaded, given)
	}
	if err != nil {
		return nil, install.IsUpgrade, err
	}
	rendered := result.(*releasev1.Release)
	return rendered, install.IsUpgrade, planned.inRevision(rendered)
}

// PretendRevision lets the next dry run upgrade an empty revision of that number, without a cluster.
func pretendRevision(configuration *action.Configuration, name, namespace string, number int) error {
	configuration.KubeClient = &kubefake.PrintingKubeClient{Out: io.Discard}
	configuration.Releases = storage.Init(driver.NewMemory())
	info := &releasev1.Info{Status: releasecommon.StatusDeployed}
	return configuration.Releases.Create(&releasev1.Release{Name: name, Namespace: namespace, Version: number, Info: info})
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
