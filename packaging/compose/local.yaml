# A server for tests, in place of DynamoDB Local: docker compose -f packaging/compose/local.yaml up --wait
# DynamoDB's API is on http://localhost:8000, and the console on http://localhost:18000.
name: stator-local

services:
  dynamodb:
    image: localhost/stator
    # The browser is outside the container, so the console needs --insecure-console to show items.
    command: "-jar DynamoDBLocal.jar -sharedDb -dbPath ./data --insecure-console"
    working_dir: /home/dynamodblocal
    ports:
      - 127.0.0.1:8000:8000
      - 127.0.0.1:18000:18000
    volumes:
      - data:/home/dynamodblocal/data

volumes:
  data:
