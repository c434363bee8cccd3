// What the parts that run inside the emulated host share (see kvm.mjs).
import assert from "node:assert/strict";
import { execFile } from "node:child_process";
import { existsSync, readdirSync, readFileSync } from "node:fs";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";

export const PROGRAM = "/opt/templatecenter/node_modules/.bin/templatecenter";
export const URL = "http://127.0.0.1:7330";
/** Printed as the last line when everything in a part was right. */
export const PASSED = "kvm: the part passed";

export const output = async (program, ...args) => (await promisify(execFile)(program, args)).stdout;

let began = performance.now();

export function done(what) {
  const seconds = ((performance.now() - began) / 1_000).toFixed(1);
  console.log(`kvm: ${what} (${seconds} s)`);
  began = performance.now();
}

let authorization = {};

/** Makes `callApi` send this token. */
export function useToken(token) {
  authorization = { authorization: `Bearer ${token}` };
}

export async function callApi(method, path, body) {
  const type = body === undefined ? {} : { "content-type": "application/json" };
  const headers = { ...authorization, ...type };
  const response = await fetch(URL + path, { method, headers, body: JSON.stringify(body) });
  const text = await response.text();
  assert.ok(response.ok, `${method} ${path}: ${text}`);
  return text === "" ? undefined : JSON.parse(text);
}

/** Waits up to 10 minutes until `check` returns something true. */
export async function waitFor(what, check) {
  for (const until = performance.now() + 600_000; performance.now() < until; await sleep(500)) {
    const result = await check();
    if (result) return result;
  }
  throw new Error(`waited in vain for ${what}`);
}

export async function isReady() {
  const signal = AbortSignal.timeout(10_000);
  return (await fetch(`${URL}/readyz`, { signal }).catch(() => undefined))?.ok;
}

/** Returns the response of the guest's web server. */
export async function page(sandbox, path) {
  const { host, port } = sandbox.ports["8080"];
  return waitFor(`a response from ${path}`, async () => {
    const signal = AbortSignal.timeout(20_000);
    const response = await fetch(`http://${host}:${port}${path}`, { signal }).catch(
      () => undefined,
    );
    return response?.ok && (await response.text()).trim();
  });
}

export const start = (template_id, sandbox_id, more = {}) =>
  callApi("POST", "/v1/sandboxes", { template_id, sandbox_id, ...more });
export const end = (sandbox_id) => callApi("DELETE", `/v1/sandboxes/${sandbox_id}`);
export const snapshot = async (sandbox_id) =>
  (await callApi("POST", `/v1/sandboxes/${sandbox_id}/snapshots`, {})).snapshot_id;

/** Reads the logs of the templates and sandboxes that exist now. */
export function assertNoRefusedCalls(dataDir) {
  const logs = ["templates", "sandboxes"]
    .flatMap((kind) =>
      readdirSync(join(dataDir, kind)).map((id) => join(dataDir, kind, id, "qemu.log")),
    )
    .filter(existsSync);
  assert.notEqual(logs.length, 0);
  for (const path of logs) assert.doesNotMatch(readFileSync(path, "utf8"), /^seccomp: /m);
}

/** Runs a sandbox on the machine with the most drives, each of which has its own interrupt. */
export async function checkManyVolumes(templateId, dataDir) {
  const names = Array.from({ length: 16 }, (_, index) => `v${index + 10}`);
  for (const name of names) await callApi("POST", "/v1/volumes", { name, size_bytes: 2 ** 24 });
  await start(templateId, "sb-many", {
    volumes: names.map((name) => ({ name, path: `/v/${name}` })),
  });
  await callApi("POST", "/v1/sandboxes/sb-many/pause");
  await callApi("POST", "/v1/sandboxes/sb-many/resume", {});
  const script =
    "cd /v; for name in *; do echo $name >$name/note; done; sync; echo 1 >/proc/sys/vm/drop_caches; cat */note";
  const exec = [PROGRAM, "--data-dir", dataDir, "exec", "sb-many", "busybox", "sh", "-c", script];
  assert.equal(await output(process.execPath, ...exec), `${names.join("\n")}\n`);
  assertNoRefusedCalls(dataDir);
  await end("sb-many");
  done("16 volumes");
}
