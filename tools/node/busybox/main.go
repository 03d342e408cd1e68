// busybox replaces the image of that name in tests, which do not need the internet. It supports the commands that
// charts/sample-app runs.
//
//	httpd -f -p PORT -h FOLDER
//	wget -q -O - URL
package main

import (
	"fmt"
	"io"
	"log"
	"net/http"
	"os"
	"path/filepath"
	"time"
)

func main() {
	switch name := filepath.Base(os.Args[0]); name {
	case "httpd":
		log.Fatal(http.ListenAndServe(":"+os.Args[3], logged(http.FileServer(http.Dir(os.Args[5])))))
	case "wget":
		fetch(os.Args[len(os.Args)-1])
	case "true":
	case "false":
		os.Exit(1)
	default:
		log.Fatalf("no such command: %s", name)
	}
}

func logged(handler http.Handler) http.Handler {
	return http.HandlerFunc(func(answer http.ResponseWriter, request *http.Request) {
		fmt.Println(request.Method, request.URL.Path)
		handler.ServeHTTP(answer, request)
	})
}

func fetch(url string) {
	client := http.Client{Timeout: 20 * time.Second}
	answer, err := client.Get(url)
	if err != nil {
		log.Fatal(err)
	}
	defer answer.Body.Close()
	if _, err := io.Copy(os.Stdout, answer.Body); err != nil || answer.StatusCode != http.StatusOK {
		log.Fatal(answer.Status, err)
	}
}
