/**
 * Measures sandboxes through the unmodified E2B SDK, in one process of it. The last line of output
 * is JSON.
 */
import { evaluateSdk } from "../support/e2b-sdk.ts";

const [url = "", templateId = "", runs = "15", together = "20"] = process.argv.slice(2);

const figures = await evaluateSdk(
  `const { Sandbox } = sdk;
  const start = async () => {
    const began = performance.now();
    const one = await Sandbox.create("${templateId}", { timeoutMs: 600_000 });
    const createMs = performance.now() - began;
    const { stdout } = await one.commands.run("echo ready");
    if (stdout !== "ready\\n") throw new Error("it said " + stdout);
    return { one, createMs, ms: performance.now() - began };
  };
  await (await start()).one.kill();
  const first = [], created = [], paused = [], resumed = [];
  for (let run = 0; run < ${runs}; run++) {
    const { one, ms, createMs } = await start();
    first.push(ms);
    created.push(createMs);
    let began = performance.now();
    await one.pause();
    paused.push(performance.now() - began);
    began = performance.now();
    await one.connect();
    await one.commands.run("echo again");
    resumed.push(performance.now() - began);
    await one.kill();
  }
  const began = performance.now();
  const all = await Promise.all(Array.from({ length: ${together} }, start));
  const togetherMs = performance.now() - began;
  await Promise.all(all.map(({ one }) => one.kill()));
  return { first, created, paused, resumed, togetherMs };`,
  { env: { E2B_API_KEY: "e2b_00", E2B_API_URL: `${url}/e2b`, E2B_SANDBOX_URL: url } },
);
console.log(JSON.stringify(figures));
