/** Shell scripts for CubeSandbox, which call the program by a link named `cubemastercli`. */
import { execFile } from "node:child_process";
import { chmod, mkdir, symlink } from "node:fs/promises";
import { dirname, join } from "node:path";
import { promisify } from "node:util";
import { beforeAll, expect, it } from "vitest";
import { buildExecutable } from "../support/build.ts";
import { daemon, dir, useDemoImageNode } from "./setup/demo-image-node.ts";

const run = promisify(execFile);
let env: NodeJS.ProcessEnv;

/** Runs a script with `$M` for the old command. */
async function script(text: string): Promise<string> {
  const { stdout } = await run("/bin/sh", ["-euc", text], { env });
  return stdout.trim();
}

useDemoImageNode();

beforeAll(async () => {
  await mkdir(join(dir, "bin"));
  const main = await buildExecutable();
  // As in the package.
  await chmod(main, 0o755);
  await symlink(main, join(dir, "bin/cubemastercli"));
  const path = [join(dir, "bin"), dirname(process.execPath), "/usr/bin", "/bin"].join(":");
  const { hostname, port } = new URL(daemon.url);
  env = {
    PATH: path,
    HOME: dir,
    M: `cubemastercli --address ${hostname} --port ${port}`,
    DIR: dir,
  };
});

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
