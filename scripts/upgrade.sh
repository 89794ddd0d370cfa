#!/bin/sh
exec "$(dirname "$0")/release/upgrade.sh" "$@"
