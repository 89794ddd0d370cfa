#!/bin/sh
exec "$(dirname "$0")/check/chaos.sh" "$@"
