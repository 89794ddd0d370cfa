#!/bin/sh
exec "$(dirname "$0")/check/boto3.sh" "$@"
