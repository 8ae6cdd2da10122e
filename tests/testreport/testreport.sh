#!/bin/sh
# Builds and runs testreport. `go tool testreport` would exit with 0 if a signal killed testreport.
set -e
program=$(go tool -n testreport)
exec "$program" "$@"
