/** Exit codes, signals, ports and images of `run`, as processes against real guests. */
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { createServer, type AddressInfo } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeEach, describe, expect, onTestFinished, test } from "vitest";
import { assembleOciLayout } from "../../scripts/lib/oci-layout.mjs";
import { screenLines, startCli } from "../support/cli-process.ts";
import { waitFor } from "../support/daemon.ts";
import { cli, daemon, isGone, main, start, stdout, useCliNode } from "./setup/cli-node.ts";

const dir = mkdtempSync(join(tmpdir(), "tc-run-"));

useCliNode();

afterAll(() => rmSync(dir, { recursive: true }));

test("run exits with 125, 126 and 127 as docker does, and leaves no sandbox", async () => {
  const failures = [
    [125, "run --colour web", "unknown option"],
    [125, `run oci:${dir}/missing`, "missing"],
    [125, "run -it web", "-it needs a terminal"],
    [125, `run --mount type=bind,src=${dir}/absent,dst=/mnt web`, "absent"],
    [126, "run web /etc", "/etc"],
    [127, "run web --rm", "belong before the image"],
  ] as const;
  for (const [code, line, text] of failures) {
    expect(await cli(line), line).toEqual({
      code,
      stdout: "",
      stderr: expect.stringContaining(text),
    });
  }
  expect(await daemon.items("/v1/sandboxes")).toEqual([]);
});

test("signals go to the command, whose end by one gives 128 plus its number", async () => {
  const script = "trap 'echo interrupted' INT; echo ready; while :; do sleep 0.1; done";
  const run = start("run --name signalled web sh -c", [script]);
  await run.shows("ready");
  run.child.kill("SIGINT");
  await run.shows("interrupted");
  run.child.kill("SIGTERM");
  expect((await run.ended).code).toBe(143);
  expect(await stdout("inspect -f {{.Status}} signalled")).toBe("STOPPED (143)\n");
  await cli("rm signalled");
});

test("a client whose sandbox is deleted exits with 137", async () => {
  const run = start("run --name victim web sh -c", ["echo ready; sleep 1000"]);
  await run.shows("ready");
  expect(await cli("rm victim")).toMatchObject({ code: 4, stderr: expect.stringContaining("-f") });
  await cli("rm -f victim");
  expect(await run.ended).toMatchObject({ code: 137, stderr: expect.stringContaining("deleted") });
});

test("a detached command that has written sleeps, and still gets its stop", async () => {
  const script = "trap 'exit 6' TERM; busybox seq 20000; sleep 1000 & wait";
  await cli("run -d --name sleeper --sleep-after 1s web sh -c", script);
  await waitFor(
    "its sleep",
    async () => (await daemon.get("/v1/sandboxes/sleeper"))["asleep_since"],
  );
  expect(await stdout("ps --format {{.Status}}")).toBe("ASLEEP\n");
  await cli("stop sleeper");
  expect(await stdout("inspect -f {{.ExitCode}} sleeper")).toBe("6\n");
  expect(await stdout("logs --tail 1 sleeper")).toBe("20000\n");
  await cli("rm sleeper");
});

test("much output arrives whole, also at a slow reader", async () => {
  const run = start("run --rm web busybox dd if=/dev/zero bs=100000 count=30");
  run.child.stdout.pause();
  await waitFor("the sandbox", async () => (await daemon.items("/v1/sandboxes")).length > 0);
  run.child.stdout.resume();
  const { code, stdout } = await run.ended;
  expect([code, stdout.length]).toEqual([0, 3_000_000]);
});

test("-p forwards a chosen port, and refuses one that is in use", async () => {
  const taken = createServer().listen(0, "127.0.0.1");
  await once(taken, "listening");
  const { port } = taken.address() as AddressInfo;
  const line = `run -d --rm --name site -p ${port}:81 web httpd -f -p 81 -h /www`;
  const stderr = `error: port ${port} of the host is in use\n`;
  expect(await cli(line)).toEqual({ code: 125, stdout: "", stderr });
  await once(taken.close(), "close");
  expect((await cli(line)).code).toBe(0);
  const get = () => fetch(`http://127.0.0.1:${port}/health`).catch(() => undefined);
  expect(await (await waitFor("the server", get)).text()).toBe("ok\n");
  expect(await stdout("stop site")).toBe("site\n");
  await waitFor("the deletion", () => isGone("site"));
});

describe("an image", () => {
  let image: string;
  const small = "--cpus 1 -m 128m --writable-layer-size 64m";

  // Each test has another image, so that no test finds the templates of an earlier test.
  beforeEach(async ({ task }) => {
    image = `oci:${dir}/${task.id}:v1`;
    const link = (name: string) => ({
      path: `bin/${name}`,
      type: "symlink" as const,
      target: "busybox",
    });
    const entries = [
      { path: "bin", type: "directory" as const, mode: 0o755 },
      {
        path: "bin/busybox",
        type: "file" as const,
        mode: 0o755,
        content: readFileSync("/bin/busybox"),
      },
      ...["sh", "echo", "env"].map(link),
    ];
    const config = {
      Entrypoint: ["env", "FROM=entrypoint"],
      Cmd: ["sh"],
      Labels: { test: task.id },
      ExposedPorts: { "80/tcp": {}, "443/tcp": {} },
    };
    await assembleOciLayout(join(dir, task.id), { layers: [{ entries }], tag: "v1", config });
  });

  test("becomes a shell behind one line of progress, and later runs reuse its template", async () => {
    const listExpiries = async () =>
      (await daemon.items("/v1/templates"))
        .filter(({ purpose }) => purpose === "image")
        .map((template) => template["expire_after_s"]);
    const earlier = await listExpiries();
    const shell = start(`run --rm -it ${small} ${image}`, [], { terminal: true });
    await shell.shows("# ");
    shell.child.stdin.write("echo $FROM $(busybox stty size); exit 5\n");
    const { code, stdout: screen } = await shell.ended;
    expect(code).toBe(5);
    expect(screen).toContain("█");
    const lines = screenLines(screen);
    expect(lines[0]).toMatch(/^converting oci:/);
    expect(lines.join("\n")).not.toContain("█");
    expect(lines.at(-1)).toBe("entrypoint 30 120");

    // The sandbox keeps a volume, and runs its command again after a stop.
    const script =
      "echo $FROM >> /data/runs; trap 'exit 4' TERM; echo up; while :; do sleep 0.1; done";
    const run = await cli(`run -d --name job -v runs:/data ${small} ${image} sh -c`, script);
    expect(run).toMatchObject({ code: 0, stderr: "" });
    expect(await listExpiries()).toEqual([...earlier, undefined]);
    const hasStarted = (times: number) => async () =>
      (await stdout("logs job")).match(/^up$/gm)?.length === times;
    await waitFor("the command", hasStarted(1));
    await cli("stop job");
    expect(await stdout("ps -q")).toBe("");
    expect(await stdout("ps -q -f exited=4")).toBe(run.stdout);
    expect(await stdout("start job")).toBe("job\n");
    await waitFor("the command again", hasStarted(2));
    expect(await stdout("exec job busybox cat /data/runs")).toBe("entrypoint\nentrypoint\n");
    await cli("rm -f job");
  });

  test("is converted by pull, after which image inspect and run find it", async () => {
    const size = "--writable-layer-size 80m";
    const id = await stdout(`pull -q ${size} ${image}`);
    expect(id).toMatch(/^tpl-\w+\n$/);
    expect(await stdout(`image inspect -f {{.Id}} ${image}`)).toBe(id);
    expect((await cli(`image inspect ${image}@sha256:${"0".repeat(64)}`)).stdout).toBe("[]\n");
    expect(await stdout(`run --rm --pull never --cpus 1 -m 128m ${size} ${image} echo ran`)).toBe(
      "ran\n",
    );
    await cli(`rmi ${id.trim()}`);
  });

  test("with a wrong probe port fails once, in its phase, and names its ports", async () => {
    const { job_id } = await daemon.submit({
      source_image_ref: image,
      writable_layer_size: "64Mi",
      container_overrides: {
        command: ["busybox", "sleep", "1000"],
        resources: { cpu: "1", mem: "128Mi" },
        probe: { port: 9, timeout_ms: 100 },
      },
    });
    const { code, stdout: screen } = await start(`tpl watch ${job_id}`, [], { terminal: true })
      .ended;
    expect(code).toBe(1);
    expect(screenLines(screen)).toEqual([
      expect.stringMatching(
        /^error: job .* failed in SNAPSHOTTING: .* port 9 .* exposes ports 80, 443$/,
      ),
      `hint: see its log: templatecenter job log ${job_id}`,
    ]);
    expect((await daemon.log(job_id)).join("\n")).not.toContain("PCI");
  });

  test("runs under a project's quota, in the size that the limits allow now", async () => {
    onTestFinished(async () => {
      await cli("token reset");
    });
    await cli(`project create acme --max-memory 256m --max-cpus 1 --allow-image-path ${dir}`);
    const run = async (role: string, flags: string) => {
      const file = join(dir, `${role}.token`);
      writeFileSync(file, await stdout(`token create --project acme --role ${role}`));
      const line = `--server ${daemon.url} --token-file ${file} run -q -d --json ${flags} ${image}`;
      const { stdout: text, stderr } = await startCli(main, line.split(/ +/)).ended;
      expect(stderr).toBe("");
      const sandbox = JSON.parse(text) as { sandbox_id: string };
      await cli(`rm -f ${sandbox.sandbox_id}`);
      return sandbox;
    };
    expect(await run("write", "-m 128m")).toMatchObject({ memory_mib: 128, cpu_count: 1 });
    await cli("project update acme --max-memory 128m");
    expect(await run("use", "")).toMatchObject({ memory_mib: 128, cpu_count: 1 });
  });
});
