/** Template boots that are aborted, fail, or have no probe, and a daemon that is killed. */
import { once } from "node:events";
import { existsSync, readdirSync } from "node:fs";
import { join } from "node:path";
import { describe, expect, test } from "vitest";
import { fetchState, openDriver, webGuest } from "../../support/guest.ts";
import { startTypeScript } from "../../support/ts-process.ts";
import { shareGuests } from "./guests.ts";

const on = shareGuests();
const { guest, dataDir, restore, processes, templateDir } = on;

describe("a template's boot", () => {
  test("is aborted at once, and leaves nothing", async () => {
    const abort = new AbortController();
    const boot = on.driver.makeSnapshot(on.bootOf("cut", guest), {
      signal: abort.signal,
      onLog: () => abort.abort(new Error("no longer wanted")),
    });
    await expect(boot).rejects.toThrow("no longer wanted");
    expect(await processes()).toEqual([]);
    expect(readdirSync(join(dataDir, "templates"))).toEqual(["tpl"]);
  });

  test("fails with the console's last lines if the probe is not answered", async () => {
    const deaf = webGuest({ command: ["/bin/sh", "-c"], args: ["echo deaf; exec sleep 600"] });
    const probe = { ...deaf.probe!, failureThreshold: 60 };
    const boot = on.driver.makeSnapshot(on.bootOf("deaf", { ...deaf, probe }));
    await expect(boot).rejects.toMatchObject({
      code: "guest_probe_failed",
      meta: { bad_answers: 60, console_tail: expect.arrayContaining(["deaf"]) },
    });
    expect(existsSync(templateDir("deaf"))).toBe(false);
    expect(await processes()).toEqual([]);
  });

  test("ends with the start of the command if there is no probe", async () => {
    const silent = await on.driver.makeSnapshot(
      on.bootOf("silent", webGuest({ probe: undefined, exposedPorts: [80] })),
    );
    const sandbox = await restore("of-silent", silent, webGuest());
    expect((await fetchState(sandbox)).note).toBe("as built");
    await on.driver.remove("of-silent");
    await on.driver.removeSnapshot(silent);
    expect(existsSync(templateDir("silent"))).toBe(false);
    expect(await on.driver.verifySnapshot(silent)).toBeTypeOf("string");
  });
});

describe("after a kill of the daemon", () => {
  test("the sandbox is found again, and unowned processes are ended", async () => {
    const args = [dataDir, on.rootfsPath, JSON.stringify(on.template)];
    const child = await startTypeScript("integration/runtime/driver-process.ts", args);
    const errors: Buffer[] = [];
    child.stderr?.on("data", (bytes: Buffer) => errors.push(bytes));
    const said = await Promise.race([once(child.stdout!, "data"), once(child, "exit")]);
    expect(String(said[0]), Buffer.concat(errors).toString()).toContain("busy");
    child.kill("SIGKILL");
    await once(child, "exit");
    const left = await processes();
    expect(left).toHaveLength(3);

    const { driver: next } = await openDriver(dataDir);
    const [sandbox, ...others] = await next.list();
    expect(others).toEqual([]);
    expect(sandbox).toMatchObject({ sandboxId: "survivor", templateId: "tpl" });
    expect((await fetchState(sandbox!)).note).toBe("as built");
    const reaped = await next.reap();
    expect([...reaped, sandbox!.pid].sort()).toEqual(left.sort());
    expect(await processes()).toEqual([sandbox!.pid]);
    expect(on.listSandboxFolders()).toEqual(["survivor"]);
    expect(readdirSync(join(dataDir, "templates"))).toEqual(["tpl"]);
    await next.close({ keepSandboxes: true });
    expect(await processes()).toEqual([sandbox!.pid]);

    const { driver: last } = await openDriver(dataDir);
    await last.list();
    await last.close({ keepSandboxes: false });
    expect(await processes()).toEqual([]);
    expect(on.listSandboxFolders()).toEqual([]);
  });
});
