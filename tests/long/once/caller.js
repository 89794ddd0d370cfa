// The caller for the SDK for JavaScript. check.py has the protocol.

// @ts-expect-error The linter has no types of Node.js.
const { argv, stdin } = require("node:process");
// @ts-expect-error The same.
const { createInterface } = require("node:readline");
// @ts-expect-error The linter has no SDK.
const { DynamoDB } = require("@aws-sdk/client-dynamodb");

const [endpoint, TableName] = argv.slice(2);
const db = new DynamoDB({ endpoint, maxAttempts: 10 });
const one = { N: "1" };

/**
 * @param {string} operation
 * @param {string} key
 * @returns {Promise<string>} The new value of a counter.
 */
async function write(operation, key) {
  if (operation === "put") {
    await db.putItem({
      TableName,
      Item: { id: { S: key }, n: one },
      ConditionExpression: "attribute_not_exists(id)",
    });
    return "";
  }
  const answer = await db.updateItem({
    TableName,
    Key: { id: { S: key } },
    UpdateExpression: "ADD n :one",
    ExpressionAttributeValues: { ":one": one },
    ReturnValues: "UPDATED_NEW",
  });
  return answer.Attributes.n.N;
}

createInterface({ input: stdin }).on("line", (/** @type {string} */ line) => {
  const [operation, key] = line.split(" ");
  write(operation, key).then(
    (value) => console.log(key, "ok", value),
    (error) => console.log(key, "failed", error.name),
  );
});
