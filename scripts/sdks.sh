#!/bin/sh
exec "$(dirname "$0")/check/sdks.sh" "$@"
