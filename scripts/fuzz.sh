#!/bin/sh
exec "$(dirname "$0")/check/fuzz.sh" "$@"
