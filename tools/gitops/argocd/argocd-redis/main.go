// Command argocd-redis is a Redis for Argo CD that keeps everything in memory. It imports nothing of Argo CD, so it
// builds in seconds.
package main

import (
	"fmt"
	"os"
	"time"

	"github.com/alicebob/miniredis/v2"
)

func main() {
	if len(os.Args) != 2 {
		fmt.Fprintln(os.Stderr, "usage: argocd-redis HOST:PORT")
		os.Exit(2)
	}
	server := miniredis.NewMiniRedis()
	if err := server.StartAddr(os.Args[1]); err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
	// Its keys expire only when it is told that time passes.
	for range time.Tick(time.Second) {
		server.FastForward(time.Second)
	}
}
