// The least that a daemon's main thread does for a sandbox: node:http, the messages to and from a
// worker, and the flushed writes. It validates nothing, decides nothing, and runs no guest.
// Usage: bare-daemon.mjs SOCKET FOLDER STEP_MS, where each step of a guest takes STEP_MS.
import { createServer } from "node:http";
import { setTimeout as sleep } from "node:timers/promises";
import { Worker, isMainThread, parentPort, workerData } from "node:worker_threads";
import { Level } from "level";

const describe = (fields) =>
  Object.fromEntries(Array.from({ length: fields }, (_, at) => [`field_${at}`, `value ${at}`]));
/** These have about the sizes of a sandbox's description, and of its stored request. */
const [INFO, SPEC] = [describe(40), describe(130)];

function serveSteps(stepMs) {
  parentPort.on("message", async ({ id, results }) => {
    for (let left = results; left > 0; left--) {
      if (stepMs > 0) await sleep(stepMs);
      parentPort.postMessage({ id, info: INFO });
    }
  });
}

/** @returns a function that sends one message, and gives a promise for each of its results */
function startWorker(stepMs) {
  const worker = new Worker(new URL(import.meta.url), { workerData: stepMs });
  const waiting = new Map();
  worker.on("message", ({ id }) => {
    waiting.get(id).shift()();
    if (waiting.get(id).length === 0) waiting.delete(id);
  });
  return (id, results, input) => {
    const resolvers = [];
    waiting.set(id, resolvers);
    worker.postMessage({ id, results, input });
    return Array.from({ length: results }, () => new Promise((done) => resolvers.push(done)));
  };
}

function serve(socket, folder, stepMs) {
  const [db, ask] = [new Level(folder), startWorker(stepMs)];
  const [followers, waits] = [new Set(), new Map()];
  let lastId = 0;
  const toLine = (id) => `${JSON.stringify({ id, info: INFO })}\n`;
  const write = (id) => db.put(id, JSON.stringify({ info: INFO, spec: SPEC }), { sync: true });
  const publish = (id) => followers.forEach((follower) => follower.write(toLine(id)));
  async function remove(id) {
    await ask(id, 1)[0];
    await db.del(id, { sync: true });
    publish(id);
  }
  const routes = {
    events(response) {
      followers.add(response);
      response.flushHeaders();
    },
    images: (response) => response.end(toLine("image")),
    async create(response, _id, body) {
      const id = String(++lastId);
      await write(id);
      await ask(id, 1, body)[0];
      await write(id);
      publish(id);
      response.end(toLine(id));
    },
    wait(response, id) {
      waits.set(id, response);
      response.write(toLine(id));
    },
    async main(response, id) {
      await write(id);
      publish(id);
      const [started, ended, poweredOff] = ask(id, 3);
      await started.then(() => response.write(toLine(id)));
      await ended.then(() => response.end(toLine(id)));
      await poweredOff.then(() => remove(id));
      waits.get(id).end(toLine(id));
      waits.delete(id);
    },
    async command(response, id, body) {
      const [started, ended] = ask(id, 2, body);
      // The write is the row of the audit trail.
      await Promise.all([started, write(id)]).then(() => response.write(toLine(id)));
      await ended.then(() => response.end(toLine(id)));
    },
    kill: (response, id) => remove(id).then(() => response.end()),
  };
  createServer((request, response) => {
    const [, name, id] = request.url.split("/");
    let body = "";
    request.on("data", (chunk) => (body += chunk));
    request.on("end", () => routes[name](response, id, body && JSON.parse(body)));
  }).listen(socket, () => console.log("ready"));
}

if (isMainThread) serve(process.argv[2], process.argv[3], Number(process.argv[4]));
else serveSteps(workerData);
