// Helm-engine runs Helm actions for the Lockflight operator without starting the helm program for each of them.
//
// It reads requests from standard input and writes answers to standard output, one JSON object per line, in any order.
// Actions run concurrently and share connections and API discovery. At the end of its input it cancels all actions,
// waits until Helm has recorded them as failed, and exits.
package main

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log"
	"log/slog"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"

	_ "k8s.io/client-go/plugin/pkg/client/auth"
	"k8s.io/client-go/rest"
	"k8s.io/klog/v2"

	"helm.sh/helm/v4/pkg/chart/common"
	"helm.sh/helm/v4/pkg/kube"
)

// How long canceled actions may take to record their result before the process exits.
const farewell = 15 * time.Second

// The operator uses only an engine of the same protocol. Another one might not ask before it applies something.
const protocol = 3

// Request is one line of input: the arguments of a helm command, the wish to cancel one, or the answer to a question.
type request struct {
	ID     int64    `json:"id"`
	Args   []string `json:"args"`
	Cancel bool     `json:"cancel"`
	// MaxOutput is the number of bytes that the output may have.
	MaxOutput int `json:"maxOutput"`
	// Seen is the resourceVersion at which the operator has just listed the revisions in Helm's storage.
	Seen string `json:"seen"`
	// Answers tells that this is the answer to the question of a command. Refused is the reason why it may not go on.
	Answers bool   `json:"answers"`
	Refused string `json:"refused"`
}

// Answer is one line of output: what the helm program would print, and its error without "Error: ".
type answer struct {
	ID     int64  `json:"id"`
	Output string `json:"output"`
	Error  string `json:"error,omitempty"`
	// Overflowed tells that the output is left out, because it is too long.
	Overflowed bool `json:"overflowed,omitempty"`
	// Protocol is in the first line only.
	Protocol int `json:"protocol,omitempty"`
}

// Question is a line of output to which the operator answers: may a command apply these objects?
type question struct {
	ID      int64            `json:"id"`
	Objects []map[string]any `json:"objects"`
}

// Engine runs helm commands. Without a cluster it can only render.
type engine struct {
	cluster *cluster
	output  io.Writer
	writing sync.Mutex

	mutex   sync.Mutex
	cancels map[int64]context.CancelFunc
	// Asking has a channel for each command that waits for an answer.
	asking  map[int64]chan string
	running sync.WaitGroup
}

func main() {
	output := os.Stdout
	// Whatever a library prints must not get between the answers, and its log lines may contain values.
	os.Stdout = os.Stderr
	log.SetOutput(io.Discard)
	slog.SetDefault(slog.New(slog.DiscardHandler))
	klog.SetLogger(klog.Background().V(100))
	klog.LogToStderr(false)
	klog.SetOutput(io.Discard)
	rest.SetDefaultWarningHandler(rest.NoWarnings{})
	kube.ManagedFieldsManager = "helm"
	paceCollections()

	running := &engine{output: output, cancels: map[int64]context.CancelFunc{}, asking: map[int64]chan string{}}
	if kubeconfig := os.Getenv("KUBECONFIG"); kubeconfig != "" {
		connected, err := connect(kubeconfig)
		if err != nil {
			fmt.Fprintln(os.Stderr, "Error:", err)
			os.Exit(1)
		}
		running.cluster = connected
	}
	// The first line says that the engine has started.
	running.write(answer{Output: common.DefaultCapabilities.HelmVersion.Version, Protocol: protocol})
	if len(os.Args) > 1 && os.Args[1] == "version" {
		return
	}

	ended := make(chan os.Signal, 1)
	signal.Notify(ended, os.Interrupt, syscall.SIGTERM)
	finished := make(chan error, 1)
	go func() { finished <- running.serve(os.Stdin) }()
	select {
	case <-ended:
	case <-finished:
	}
	running.stop()
}

// Serve reads requests until the input ends.
func (e *engine) serve(input io.Reader) error {
	lines := bufio.NewReaderSize(input, 1<<16)
	for {
		line, err := lines.ReadBytes('\n')
		if err != nil {
			return err
		}
		var asked request
		if err := json.Unmarshal(line, &asked); err != nil {
			return errors.New("a request cannot be read")
		}
		if asked.Cancel {
			e.cancel(asked.ID)
			continue
		}
		if asked.Answers {
			e.answered(asked.ID, asked.Refused)
			continue
		}
		ctx, cancel := context.WithCancel(context.Background())
		e.mutex.Lock()
		e.cancels[asked.ID] = cancel
		e.mutex.Unlock()
		e.running.Add(1)
		go e.run(ctx, asked)
	}
}

func (e *engine) run(ctx context.Context, asked request) {
	defer e.running.Done()
	defer e.cancel(asked.ID)
	result := answer{ID: asked.ID}
	var err error
	if result.Output, err = e.command(ctx, asked); err != nil {
		result.Error = err.Error()
	}
	if len(result.Output) > asked.MaxOutput {
		result.Output, result.Overflowed = "", true
	}
	e.write(result)
	returnMemory()
}

// Command runs one helm command to its end. If Helm crashes, this command fails and others go on.
func (e *engine) command(ctx context.Context, asked request) (output string, err error) {
	defer func() {
		if crash := recover(); crash != nil {
			output, err = "", errors.New("Helm crashed: this is an error in Helm or in the chart")
		}
	}()
	args := asked.Args
	if len(args) == 0 {
		return "", errors.New("a request needs arguments")
	}
	if args[0] == "template" {
		return template(ctx, args[1:])
	}
	run, found := map[string]func(*session, []string) (string, error){
		"upgrade": upgrade, "rollback": rollback, "uninstall": uninstall, "test": test,
		"preview": preview, "hooks": hooks, "apply": applySome, "resume": resume, "stop": stop,
	}[args[0]]
	if !found {
		return "", fmt.Errorf("unknown command %q", args[0])
	}
	if e.cluster == nil {
		return "", errors.New("this engine has no access to a cluster")
	}
	session := &session{cluster: e.cluster, ctx: ctx, seen: asked.Seen}
	session.approve = func(objects []map[string]any) error { return e.ask(ctx, asked.ID, objects) }
	// Helm may leave work behind that still sends requests.
	defer session.close()
	return run(session, args[1:])
}

// Ask returns an error unless the operator agrees that these objects are applied.
func (e *engine) ask(ctx context.Context, id int64, objects []map[string]any) error {
	answers := make(chan string, 1)
	e.mutex.Lock()
	e.asking[id] = answers
	e.mutex.Unlock()
	e.write(question{ID: id, Objects: objects})
	select {
	case refused := <-answers:
		if refused != "" {
			return errors.New(refused)
		}
		return nil
	case <-ctx.Done():
		e.mutex.Lock()
		delete(e.asking, id)
		e.mutex.Unlock()
		return ctx.Err()
	}
}

func (e *engine) answered(id int64, refused string) {
	e.mutex.Lock()
	defer e.mutex.Unlock()
	if answers, found := e.asking[id]; found {
		answers <- refused
		delete(e.asking, id)
	}
}

func (e *engine) write(result any) {
	e.writing.Lock()
	defer e.writing.Unlock()
	encoder := json.NewEncoder(e.output)
	encoder.SetEscapeHTML(false)
	if err := encoder.Encode(result); err != nil {
		// Nobody reads the answers anymore.
		os.Exit(1)
	}
}

func (e *engine) cancel(id int64) {
	e.mutex.Lock()
	defer e.mutex.Unlock()
	if cancel, found := e.cancels[id]; found {
		cancel()
		delete(e.cancels, id)
	}
}

// Stop cancels all actions and waits until they have ended.
func (e *engine) stop() {
	e.mutex.Lock()
	for _, cancel := range e.cancels {
		cancel()
	}
	e.mutex.Unlock()
	ended := make(chan struct{})
	go func() {
		e.running.Wait()
		close(ended)
	}()
	select {
	case <-ended:
	case <-time.After(farewell):
	}
}
