/**
 * Shell scripts written for CubeSandbox, with the program called by a link named `cubemastercli`,
 * and requests of its clients, against a real daemon.
 */
import { execFile } from "node:child_process";
import { chmod, mkdir, mkdtemp, rm, symlink } from "node:fs/promises";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { promisify } from "node:util";
import { afterAll, beforeAll, expect, it } from "vitest";
import { assembleDemoImage } from "../../scripts/lib/demo-image.mjs";
import { buildExecutable } from "../support/build.ts";
import { TestDaemon, waitFor, type Row } from "../support/daemon.ts";
import { longTest } from "../support/long.ts";

const run = promisify(execFile);
let dir = "";
let daemon: TestDaemon;
let env: NodeJS.ProcessEnv;

beforeAll(async () => {
  dir = await mkdtemp(join(tmpdir(), "tc-scripts-"));
  await assembleDemoImage(join(dir, "image"));
  await mkdir(join(dir, "bin"));
  const main = await buildExecutable();
  // As in the package.
  await chmod(main, 0o755);
  await symlink(main, join(dir, "bin/cubemastercli"));
  daemon = await TestDaemon.make("rootfs", ["--p2p-listen", "/ip4/127.0.0.1/tcp/0"]);
  await daemon.start();
  const path = [join(dir, "bin"), dirname(process.execPath), "/usr/bin", "/bin"].join(":");
  const { hostname, port } = new URL(daemon.url);
  env = {
    PATH: path,
    HOME: dir,
    M: `cubemastercli --address ${hostname} --port ${port}`,
    DIR: dir,
  };
});
afterAll(async () => {
  await daemon.remove();
  await rm(dir, { recursive: true, force: true });
});

/** Runs a script with `$M` for the old command. */
async function script(text: string): Promise<string> {
  const { stdout } = await run("/bin/sh", ["-euc", text], { env });
  return stdout.trim();
}

it("a script makes a template, reads ids from the lines, and finds it in the list", async () => {
  const said = await script(`
    OUT=$($M tpl create-from-image --image oci:$DIR/image --writable-layer-size 1G --no-wait 2>&1)
    JOB=$(echo "$OUT" | awk '/job_id:/ {print $4}')
    TEMPLATE=$(echo "$OUT" | grep template_id: | awk '{print $NF}')
    $M tpl watch --job-id "$JOB" > $DIR/watch.log 2>&1
    tail -1 $DIR/watch.log | grep -o 'READY progress=100%'
    $M tpl list | awk -v id="$TEMPLATE" '$1 == id {print $3}'
    $M tpl info --template-id "$TEMPLATE" 2>&1 | sed -n 's/.* status: //p'
    $M tpl info --template-id "$TEMPLATE" | awk 'NR > 1 {print $3}'
    $M tpl status --job-id "$JOB" 2>/dev/null | sed -n 's/^status: //p'
    $M tpl redo --template-id "$TEMPLATE" --wait > /dev/null 2>&1
    $M tpl delete "$TEMPLATE" 2>&1 | grep -o 'template deleted: tpl-' `);
  expect(said.split("\n")).toEqual([
    ...["READY progress=100%", "READY", "READY", "READY", "READY", "template deleted: tpl-"],
  ]);
});

it("a failed build ends a script with 1, and says why", async () => {
  const line = "$M tpl create-from-image --image oci:$DIR/none --writable-layer-size 1G";
  expect(await script(`${line} 2> $DIR/err || echo "code $?"`)).toContain("code 1");
  expect(await script("tail -1 $DIR/err")).toMatch(/^cubemastercli run fail: .*none/);
});

longTest("a client creates a template from an image, and polls it until it is ready", async () => {
  const request = async (method: string, path: string, body?: Row) => {
    const response = await daemon.fetch(daemon.url, `/e2b${path}`, {
      method,
      headers: { "content-type": "application/json" },
      ...(body === undefined ? {} : { body: JSON.stringify(body) }),
    });
    const text = await response.text();
    return [response.status, text === "" ? {} : (JSON.parse(text) as Row)] as const;
  };
  const image = `oci:${dir}/image`;
  const [status, job] = await request("POST", "/templates", { image, writableLayerSize: "1Gi" });
  expect([status, job]).toMatchObject([202, { status: "PENDING" }]);
  const template = `/templates/${String(job["templateID"])}`;
  const build = `${template}/builds/${String(job["jobID"])}`;
  await waitFor("the template", async () => {
    const [, now] = await request("GET", `${build}/status`);
    expect(now["status"]).not.toBe("error");
    return now["status"] === "ready";
  });
  expect(await request("GET", template)).toMatchObject([
    200,
    { status: "READY", replicas: [{ status: "READY" }], createRequest: { containers: [{}] } },
  ]);
  const [, log] = await request("GET", `${build}/logs`);
  expect(log["lines"]).toEqual(["[ready] progress=100%"]);
  expect((log["logs"] as Row[]).length).toBeGreaterThan(3);
  expect(await request("POST", build)).toMatchObject([202, { templateID: job["templateID"] }]);
  await waitFor("its deletion", async () => (await request("DELETE", template))[0] === 204);
});
