package main

import (
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"time"
)

const (
	// Between two collections, the heap may grow by this much or by minGrowthPercent, whichever is more. Go's default,
	// to let it double, collects too often with small charts and takes too much memory with large ones. A fixed limit
	// (GOMEMLIMIT) would make a chart that needs more than the limit collect all the time.
	minGrowthBytes   = 24 << 20
	minGrowthPercent = 25
	maxGrowthPercent = 300

	// After a command, a heap of this size is given back at once. A smaller one is given back after idleTime.
	largeHeap = 96 << 20
	idleTime  = 3 * time.Second
)

var whenIdle = time.AfterFunc(idleTime, debug.FreeOSMemory)

// GrowthPercent is the value of GOGC for a heap with that many live bytes.
func growthPercent(live uint64) int {
	return int(min(max(100*minGrowthBytes/max(live, 1), minGrowthPercent), maxGrowthPercent))
}

// PaceCollections adapts the garbage collector to the live heap, now and after each collection.
func paceCollections() {
	debug.SetGCPercent(growthPercent(readMetric("/gc/heap/live:bytes")))
	// Nothing refers to this object, so the next collection frees it.
	runtime.AddCleanup(new([64]byte), func(struct{}) { paceCollections() }, struct{}{})
}

// ReturnMemory gives memory back to the system. It is called after each command.
func returnMemory() {
	whenIdle.Reset(idleTime)
	if readMetric("/memory/classes/total:bytes")-readMetric("/memory/classes/heap/released:bytes") > largeHeap {
		debug.FreeOSMemory()
	}
}

func readMetric(name string) uint64 {
	samples := []metrics.Sample{{Name: name}}
	metrics.Read(samples)
	return samples[0].Value.Uint64()
}
