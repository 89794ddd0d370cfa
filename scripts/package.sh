#!/bin/sh
exec "$(dirname "$0")/release/package.sh" "$@"
