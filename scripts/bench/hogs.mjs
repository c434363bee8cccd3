// Measures a sandbox's command latency beside a sandbox that takes all it can get. Uses only the
// API, so that the emulated host of `npm run test:kvm` can run it as well.
import { median, printRow } from "./table.mjs";

const MAX_RATIO = 2;
const loops = (count, body) =>
  `for n in $(busybox seq ${count}); do (while :; do ${body}; done) & done; wait`;
const HOGS = {
  processor: loops(4, ":"),
  "I/O": loops(
    2,
    "busybox dd if=/dev/zero of=/tmp/hog$n bs=1M count=16 conv=fsync,notrunc 2>/dev/null",
  ),
  fork: loops(16, "/bin/busybox true"),
};

async function call(url, method, path, body) {
  const headers = { "content-type": "application/json" };
  const response = await fetch(`${url}/v1/sandboxes/${path}`, {
    method,
    headers,
    body: JSON.stringify(body),
  });
  if (!response.ok) throw new Error(`${method} ${path}: ${await response.text()}`);
  return response;
}

/** Starts a script in a sandbox. @returns a function that kills it, and waits for its end */
export async function startScript(url, sandboxId, script = HOGS.processor) {
  const command = ["sh", "-c", `echo begun; ${script}`];
  const response = await call(url, "POST", `${sandboxId}/processes`, { command });
  const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
  let events = "";
  while (!events.includes('"stdout"')) {
    const { done, value } = await reader.read();
    if (done) throw new Error(`the script did not begin: ${events}`);
    events += value;
  }
  const { pid } = JSON.parse(events.split("\n")[0]).started;
  return async () => {
    await call(url, "PUT", `${sandboxId}/processes/${pid}`, { signal: 9 });
    while (!(await reader.read()).done);
  };
}

async function timeCommands(url, sandboxId, count) {
  const times = [];
  for (let run = 0; run < count; run++) {
    const began = performance.now();
    const body = { command: ["busybox", "true"] };
    const events = await (await call(url, "POST", `${sandboxId}/processes`, body)).text();
    if (!events.includes('"code":0')) throw new Error(`the command failed: ${events}`);
    times.push(performance.now() - began);
  }
  return times;
}

/** Alternates between quiet and each hog, so that a busy moment of the host affects both. */
export async function measureBesideHogs(url, { neighbour, hog, rounds, commands }) {
  await timeCommands(url, neighbour, commands);
  const rows = [];
  for (const [kind, script] of Object.entries(HOGS)) {
    const [quiet, beside] = [[], []];
    for (let round = 0; round < rounds; round++) {
      quiet.push(...(await timeCommands(url, neighbour, commands)));
      const stop = await startScript(url, hog, script);
      beside.push(...(await timeCommands(url, neighbour, commands)));
      await stop();
    }
    const ratio = median(beside) / median(quiet);
    rows.push(
      printRow({
        name: `A command in a sandbox beside the ${kind} hog, median`,
        ours: `${median(beside).toFixed(1)} ms`,
        reference: `${median(quiet).toFixed(1)} ms when it is quiet`,
        ratio: ratio.toFixed(2),
        target: `at most ${MAX_RATIO} times`,
        met: ratio <= MAX_RATIO,
      }),
    );
  }
  return rows;
}
