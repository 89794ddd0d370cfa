#!/bin/sh
exec "$(dirname "$0")/release/pgo.sh" "$@"
