#!/bin/sh
# The image's `java`, for tools that set the entry point to `java -jar DynamoDBLocal.jar`. Only this script has DynamoDB Local's defaults.
exec stator local --dynamodb-local-defaults "$@"
