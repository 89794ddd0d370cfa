// Runs `stator local`, a server with DynamoDB's API for tests.

const { EndpointError, guard } = require("./guard.js");
const {
  START_MS,
  STOP_MS,
  StartError,
  program,
  start,
} = require("./process.js");
const { RequestError, Server } = require("./server.js");

/** @typedef {import("./server.js").Fault} Fault */
/** @typedef {(run: () => Promise<void>, timeout: number) => unknown} Hook */
/** @typedef {Record<string, string | undefined>} Variables */

// These belong to the credentials of other servers.
const UNSET = {
  AWS_PROFILE: undefined,
  AWS_SESSION_TOKEN: undefined,
  STATOR_CERTS_DIR: undefined,
  STATOR_KEY_FILE: undefined,
  STATOR_PROFILE: undefined,
};

/**
 * Starts a server on a free port, and sets no variables. Call `stop` at the end.
 * @param {string[]} flags Flags of `stator local`, such as `--extensions`.
 */
async function local(...flags) {
  const running = await start(flags);
  return new Server(() => running);
}

/**
 * Runs a server for the tests of a file or a `describe` block. New clients of AWS's SDK connect to it,
 * and DynamoDB's requests to other endpoints fail.
 * @param {{beforeAll: Hook, afterAll: Hook, otherEndpoints?: string[]}} hooks Those of Jest or Vitest, and the further URLs that tests may call.
 * @param {string[]} flags Flags of `stator local`, such as `--extensions`.
 */
function fixture({ beforeAll, afterAll, otherEndpoints = [] }, ...flags) {
  /** @type {import("./process.js").Running | undefined} */
  let running;
  /** @type {Variables} */
  let previous = {};
  let endGuard = () => {};
  const server = new Server(() => {
    if (running) return running;
    throw new StartError(
      "the server has not started; use it in a test or a hook",
    );
  });
  const timeout = START_MS + STOP_MS;
  beforeAll(async () => {
    // Jest runs the tests even if the start fails.
    endGuard = guard(otherEndpoints);
    running = await start(flags);
    previous = replaceVariables({ ...UNSET, ...server.environment });
  }, timeout);
  afterAll(async () => {
    endGuard();
    replaceVariables(previous);
    await running?.stop();
  }, timeout);
  return server;
}

/**
 * Returns the previous values.
 * @param {Variables} variables
 */
function replaceVariables(variables) {
  /** @type {Variables} */
  const previous = {};
  for (const [name, value] of Object.entries(variables)) {
    previous[name] = process.env[name];
    if (value === undefined) delete process.env[name];
    else process.env[name] = value;
  }
  return previous;
}

module.exports = {
  EndpointError,
  RequestError,
  Server,
  StartError,
  fixture,
  local,
  program,
};
