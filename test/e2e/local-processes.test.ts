/** Commands, files and logs at a sandbox's own node, over restarts, and behind a token. */
import { spawn } from "node:child_process";
import { writeFileSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { waitFor } from "../support/daemon.ts";
import { guestDaemon } from "../support/guest-daemon.ts";
import { declareProcessTests } from "./process-cases.ts";
import { a, cli, dir, fetchPort, main, run, useSandboxPair } from "./setup/sandbox-pair.ts";

useSandboxPair();

describe("a sandbox, from its own node", () => declareProcessTests("its own node"));

it("long commands start at once, and a long main command runs again after a stop", async () => {
  const [one] = await a.items("/v1/sandboxes");
  const env = { FIRST: "1".repeat(100_000), SECOND: "2".repeat(100_000) };
  const started = { template_id: one!["template_id"], sandbox_id: "long", env };
  expect((await a.request("POST", "/v1/sandboxes", started)).status).toBe(201);
  const count = (n: number) => run(a, { command: ["sh", "-c", `echo ${n} \${#FIRST}`] }, "long");
  const all = await Promise.all(Array.from({ length: 8 }, (_, n) => count(n)));
  expect(all.map(({ stdout }) => stdout)).toEqual(all.map((_, n) => `${n} 100000\n`));
  const command = ["sh", "-c", "echo main ${#0} ${#SECOND}", "x".repeat(100_000)];
  expect(await run(a, { command, main: true }, "long")).toMatchObject({ code: 0 });
  const status = async () => (await a.get("/v1/sandboxes/long"))["status"];
  await expect.poll(status).toBe("STOPPED");
  await a.request("POST", "/v1/sandboxes/long/start", {});
  const runs = async () =>
    (await cli(a, ["sandbox", "logs", "long"])).stdout.match(/main 100000 100000/g);
  await expect.poll(runs).toHaveLength(2);
  await a.request("DELETE", "/v1/sandboxes/long");
});

it("without a token, no node shows the inside of a sandbox", async () => {
  const tokens = join(dir, "tokens");
  writeFileSync(tokens, "secret-of-the-test\n");
  const c = await guestDaemon([
    ...["--node-id", "c", "--p2p-listen", "/ip4/127.0.0.1/tcp/0", "--api-token-file", tokens],
  ]);
  try {
    await c.start();
    const { body } = await a.request("POST", "/v1/cluster/join-tokens", {});
    const token = String(body["token"]);
    expect(await c.cli(["cluster", "join", token])).toMatchObject({ code: 0 });
    const isMember = async () => (await a.items("/v1/nodes")).filter((node) => node["healthy"]);
    await waitFor("the third node", async () => (await isMember()).length === 3);
    // It listens anew once it is a member.
    const isReady = async () => (await fetch(`${c.url}/readyz`).catch(() => undefined))?.ok;
    await waitFor("its API", isReady);
    for (const path of ["files?path=/etc/passwd", "log", "processes"]) {
      const response = await fetch(`${c.url}/v1/sandboxes/one/${path}`);
      expect([path, response.status]).toEqual([path, 401]);
    }
    const headers = { authorization: "Bearer secret-of-the-test" };
    const read = await fetch(`${c.url}/v1/sandboxes/one/files?path=/etc/passwd`, { headers });
    expect(await read.text()).toContain("root:x:0:0");
    const port = { host: "8080-one.localhost" };
    expect(await fetchPort(c, port)).toMatchObject({ status: 403 });
    const withToken = { ...port, "x-sandbox-token": "secret-of-the-test" };
    expect(await fetchPort(c, withToken)).toMatchObject({ status: 200 });
  } finally {
    await c.cli(["cluster", "leave", "--accept-data-loss"]);
    await c.remove();
  }
});

it("a command continues when its client and its daemon end, and can be found again", async () => {
  const child = spawn(process.execPath, [
    ...[main, "--data-dir", a.dataDir, "sandbox", "exec", "one", "sleep", "987"],
  ]);
  const processes = async () => a.items("/v1/sandboxes/one/processes");
  const isThere = async () => (await processes()).length === 1;
  await waitFor("the process", isThere);
  child.kill("SIGKILL");
  await a.kill();
  await a.start();
  const [found] = await waitFor("the process again", async () =>
    (await isThere()) ? processes() : undefined,
  );
  expect(found).toMatchObject({ command: ["sleep", "987"] });
  const path = `/v1/sandboxes/one/processes/${String(found!["pid"])}`;
  expect((await a.request("PUT", path, { signal: 9 })).status).toBe(204);
  await waitFor("its end", async () => (await processes()).length === 0);
});
