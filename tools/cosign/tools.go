//go:build tools

// Package tools names what bootstrap.py builds from this module, so that `go mod tidy` keeps it.
package tools

import _ "github.com/sigstore/cosign/v3/cmd/cosign"
