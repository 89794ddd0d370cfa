#!/bin/sh
exec "$(dirname "$0")/measure/old_commands.py" compare-local.sh "$@"
