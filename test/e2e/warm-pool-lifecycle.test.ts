/** Warm VMs with a sandbox's own settings, over a crash, and when their template is deleted. */
import { beforeAll, expect, it } from "vitest";
import { fetchSandbox } from "../support/fetch-sandbox.ts";
import { waitFor, type Row } from "../support/daemon.ts";
import {
  daemon,
  port,
  runImage,
  sandbox,
  shell,
  template_id,
  useWarmNode,
  waiting,
} from "./setup/warm-node.ts";

/** Starts sandboxes with this id until one gets a process that was there before. */
const inDemand = (sandbox_id: string): Promise<Row> =>
  waitFor("a sandbox with a waiting process", async () => {
    const before = await waiting();
    const { body } = await daemon.request("POST", "/v1/sandboxes", { template_id, sandbox_id });
    if (before.includes(Number(body["pid"]))) return body;
    await daemon.request("DELETE", `/v1/sandboxes/${sandbox_id}`);
    return undefined;
  });

useWarmNode();

// The image's template must have other rules and another size than its later sandbox asks for.
beforeAll(async () => {
  await runImage("first", "-P");
  await daemon.request("DELETE", "/v1/sandboxes/first");
});

it("such a VM takes a sandbox's rules and size, and is saved by the next daemon", async () => {
  await runImage("closed", "--network", "none", "--cpus", "1");
  const look = `busybox nproc; busybox wget -qO /dev/null http://10.0.2.2:${port} || echo refused`;
  expect(await shell("closed", `echo kept >/note; ${look}`)).toBe("1\nrefused\n");
  await daemon.kill();
  await daemon.start();
  const { body } = await daemon.request("POST", "/v1/sandboxes/closed/fork", {});
  const [{ sandbox: copy }] = body["items"] as [{ sandbox: { sandbox_id: string } }];
  for (const name of ["closed", copy.sandbox_id]) {
    expect(await shell(name, "echo 3 >/proc/sys/vm/drop_caches; cat /note /www/health")).toBe(
      "kept\nok\n",
    );
    await daemon.request("DELETE", `/v1/sandboxes/${name}`);
  }
});

it("a sandbox from the warm pool is like any other, and warm VMs do not keep their template", async () => {
  const started = await inDemand("quick");
  await fetchSandbox(started, "/health");
  await sandbox("exec", "quick", "--", "sh", "-c", "cat /etc/hostname > /note");
  await daemon.kill();
  await daemon.start();
  await expect.poll(() => waiting()).toEqual([]);
  expect(await daemon.get("/v1/sandboxes/quick")).toMatchObject({ pid: started["pid"] });
  await sandbox("pause", "quick");
  await sandbox("resume", "quick");
  expect(await sandbox("exec", "quick", "--", "cat", "/note")).toBe("quick\n");
  await daemon.request("DELETE", "/v1/sandboxes/quick");

  await inDemand("last");
  await daemon.request("DELETE", "/v1/sandboxes/last");
  expect(await daemon.cli(["tpl", "delete", template_id])).toMatchObject({ code: 0 });
  await expect.poll(() => waiting()).toEqual([]);
});
