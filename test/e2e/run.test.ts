/** `run` and the other commands that docker has, as processes against a daemon with real guests. */
import { expect, test } from "vitest";
import { waitFor } from "../support/daemon.ts";
import { daemon, isGone, start, stdout, useCliNode } from "./setup/cli-node.ts";

useCliNode();

test("run passes on input, both outputs and the exit code, and --rm leaves nothing", async () => {
  const script = 'cat; echo "$A $B $PWD $(busybox id -u)"; echo problem >&2; exit 7';
  const env = { B: "inherited" };
  const run = start("run --rm -i -e A=1 -e B -w /new/folder -u 12 web sh -c", [script], { env });
  run.child.stdin.end("input\n");
  const expected = { code: 7, stdout: "input\n1 inherited /new/folder 12\n", stderr: "problem\n" };
  expect(await run.ended).toEqual(expected);
  expect(await daemon.items("/v1/sandboxes")).toEqual([]);
});

test("a detached command writes to the log, and its sandbox stops with its exit code", async () => {
  const id = (await stdout("run -d --name once web sh -c", "busybox seq 5; exit 3")).trim();
  await waitFor("its end", async () => (await daemon.get("/v1/sandboxes/once"))["end"]);
  expect(await stdout("ps -a --format", "{{.Name}} {{.Template}} {{.Status}}")).toBe(
    "once web STOPPED (3)\n",
  );
  expect(await stdout(`logs --tail 2 ${id.slice(0, 12)}`)).toBe("4\n5\n");
  expect(await stdout("rm once")).toBe("once\n");
});

test("--rm deletes the sandbox when its client is killed", async () => {
  const run = start("run --rm --name orphan web sh -c", ["echo ready; sleep 1000"]);
  await run.shows("ready");
  run.child.kill("SIGKILL");
  await waitFor("the deletion", () => isGone("orphan"), 30_000);
});
