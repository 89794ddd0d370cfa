#!/bin/sh
# The package's `stator` command. It runs the program for this platform.
self=$(readlink -f "$0")
program=$self-$(uname -s)-$(uname -m)
if [ ! -x "$program" ]; then
  echo "the package stator-db has no program for $(uname -sm): build Stator from its source" >&2
  exit 1
fi
exec "$program" "$@"
