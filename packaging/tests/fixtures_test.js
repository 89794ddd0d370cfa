// Uses the npm package as an application's tests would. Both Jest and Vitest run this file.

const { DynamoDB } = require("@aws-sdk/client-dynamodb");
const { spawn } = require("node:child_process");
const { once } = require("node:events");
const { fixture, local, program } = require("stator-db");
const table = require("./init/music.json");

const music = { TableName: "music" };
const count = async (db) => (await db.scan(music)).Count;

describe("a plain server", () => {
  const server = fixture({ beforeAll, afterAll });

  test("is found through the environment", async () => {
    await new DynamoDB().createTable(table);
    expect(await count(new DynamoDB(server.config))).toBe(0);
  });
});

describe("a client for another endpoint", () => {
  let [child, endpoint, early] = [];
  beforeAll(async () => {
    child = spawn(program(), ["local", "--port", "0", "--json"]);
    ({ endpoint } = JSON.parse(await once(child.stdout, "data")));
    const credentials = { accessKeyId: "any", secretAccessKey: "any" };
    early = new DynamoDB({ endpoint, region: "us-east-1", credentials });
    await early.createTable(table);
  });
  afterAll(() => {
    child.kill();
  });

  describe("during a fixture", () => {
    fixture({ beforeAll, afterAll });

    test("sends nothing", async () => {
      await expect(early.deleteTable(music)).rejects.toThrow("was not sent");
      const headers = { "x-amz-target": "DynamoDB_20120810.DeleteTable" };
      const request = { method: "POST", headers, body: JSON.stringify(music) };
      await expect(fetch(endpoint, request)).rejects.toThrow("was not sent");
    });
  });

  describe("that a fixture allows", () => {
    const otherEndpoints = [];
    beforeAll(() => {
      otherEndpoints.push(endpoint);
    });
    fixture({ beforeAll, afterAll, otherEndpoints });

    test("finds its table", async () => {
      expect(await count(early)).toBe(0);
    });
  });
});

test("other tests keep their environment", () => {
  expect(process.env.AWS_ENDPOINT_URL_DYNAMODB).toBeUndefined();
});

test("the server stops", async () => {
  const server = await local();
  await server.stop();
  await expect(server.reset()).rejects.toThrow("ECONNREFUSED");
});

test("a failed start names the reason", async () => {
  await expect(local("--wrong")).rejects.toThrow("--wrong");
});

test("warnings are passed on", async () => {
  const [warn, warnings] = [console.warn, []];
  console.warn = (text) => warnings.push(text);
  try {
    const flags = ["--init", `${__dirname}/init`, "--init-parameter", "A=b"];
    await expect(local(...flags)).rejects.toThrow("partial-definitions");
    const server = await local(...flags, "--accept", "partial-definitions");
    await server.addFault({ kind: "throttle", table: "musics" });
    await server.stop();
  } finally {
    console.warn = warn;
  }
  expect(warnings.sort()).toEqual([
    expect.stringContaining("--init-parameter A is ignored"),
    expect.stringContaining("musics does not exist"),
  ]);
});

describe("a server with extensions", () => {
  const server = fixture({ beforeAll, afterAll }, "--extensions");

  test("applies a retry once", async () => {
    const db = new DynamoDB();
    await db.createTable(table);
    await server.addFault({ kind: "error_after", count: 1 });
    const answer = await db.putItem({
      ...music,
      Item: { artist: { S: "Acme" } },
      ConditionExpression: "attribute_not_exists(artist)",
    });
    expect(answer.$metadata.attempts).toBe(2);
  });
});

describe("a server with flags", () => {
  const flags = ["--init", `${__dirname}/init`, "--separate-databases"];
  const server = fixture({ beforeAll, afterAll }, ...flags);

  test("resets one database", async () => {
    const other = server.database("other", "eu-west-1");
    await other.reset("music");
    await server.reset([]);
    expect(await count(new DynamoDB(other.config))).toBe(0);
    expect(await count(new DynamoDB())).toBe(1);
    await server.reset();
    expect(await count(new DynamoDB())).toBe(0);
    await expect(server.reset("missing")).rejects.toThrow("missing");
  });

  test("injects faults", async () => {
    const db = new DynamoDB({ maxAttempts: 1 });
    const fault = { kind: "error_before", operation: "Scan" };
    const id = await server.addFault(fault);
    await expect(count(db)).rejects.toMatchObject({
      name: "InternalServerError",
    });
    expect(await server.faults()).toMatchObject([{ id, injected: 1 }]);
    await server.removeFault(id);
    await count(db);
    await server.addFault(fault);
    await server.clearFaults();
    await count(db);
  });
});
