package main

import (
	"fmt"
	"slices"
	"strconv"
	"strings"

	"k8s.io/apimachinery/pkg/labels"

	"helm.sh/helm/v4/pkg/release/common"
	releasev1 "helm.sh/helm/v4/pkg/release/v1"
)

// The label of an unfinished revision with its progress, such as "2.started.0". Helm's own record does not suffice: it
// has one result for a hook with several events, is copied by a rollback, and says Failed after a cancellation.
const progressLabel = "lockflight.dev/hooks"

// The states of the hook that comes after the finished ones.
const (
	hookIdle    = "idle"
	hookStarted = "started"
	hookFailed  = "failed"
)

// So many positions fit into a label.
const maxRepeated = 10

// Progress says how far the hooks of a revision have come, as positions in hooksInOrder.
type progress struct {
	finished int
	// State is empty until the first hook has begun.
	state string
	// Repeated has the hooks that were started again, because the result of their earlier run is unknown.
	repeated []int
}

// ProgressOf reads the label of a pending revision. If a version without labels has run its hooks, they run again.
func progressOf(revision *releasev1.Release) progress {
	var read progress
	fields := strings.Split(revision.Labels[progressLabel], ".")
	if len(fields) < 2 {
		for position, hook := range hooksInOrder(revision) {
			if (hook.Kind == "Job" || hook.Kind == "Pod") && hook.LastRun.StartedAt.After(revision.Info.LastDeployed) {
				read.repeat(position)
			}
		}
		return read
	}
	read.finished, _ = strconv.Atoi(fields[0])
	read.state = fields[1]
	for _, field := range fields[2:] {
		position, _ := strconv.Atoi(field)
		read.repeat(position)
	}
	return read
}

func (p *progress) advance() { p.finished, p.state = p.finished+1, hookIdle }

// IsPast tells whether a hook has begun that comes after the first count.
func (p *progress) isPast(count int) bool {
	return p.finished > count || (p.finished == count && (p.state == hookStarted || p.state == hookFailed))
}

func (p *progress) repeat(position int) {
	if !slices.Contains(p.repeated, position) && len(p.repeated) < maxRepeated {
		p.repeated = append(p.repeated, position)
	}
}

// WriteTo sets the label, or removes one that Helm has copied from an earlier revision.
func (p *progress) writeTo(revision *releasev1.Release) {
	revision.Labels = labels.Merge(revision.Labels, nil)
	delete(revision.Labels, progressLabel)
	if p.state == "" || revision.Info.Status == common.StatusDeployed {
		return
	}
	fields := []string{strconv.Itoa(p.finished), p.state}
	for _, position := range p.repeated {
		fields = append(fields, strconv.Itoa(position))
	}
	revision.Labels[progressLabel] = strings.Join(fields, ".")
}

// Describe has a line for each repeated hook among those of the revision.
func (p *progress) describe(hooks []*releasev1.Hook) string {
	var text strings.Builder
	for position, hook := range hooks {
		if slices.Contains(p.repeated, position) {
			fmt.Fprintf(&text, "REPEATED: %s\n", hookName(hook))
		}
	}
	return text.String()
}

// CurrentRun identifies the run of the next hook. The number of the revision would not do: it starts again after a removal.
func (h *history) currentRun() string {
	return fmt.Sprintf("%d-%d", h.own.Info.LastDeployed.UnixMicro(), h.progress.finished)
}

func (h *history) saveProgress() error {
	return h.Update(fmt.Sprintf("sh.helm.release.v1.%s.v%d", h.name, h.own.Version), h.own)
}
