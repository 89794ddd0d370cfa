#!/bin/sh
# Runs a command of stator. Without a command, the arguments are those of DynamoDB Local, and go to `stator local`.
case ${1-} in
-h | --help | -V | --version) exec stator "$@" ;;
local) shift ;;
'' | -*) ;;
*) exec stator "$@" ;;
esac
# A published port does not reach the container's loopback address. A later --host overrides this one.
exec stator local --host 0.0.0.0 --dynamodb-local-banner "$@"
