/** Errors of a full or failing disk, as users and the daemon's own retries see them. */
import { mkdir, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { describe, expect, it } from "vitest";
import { mayPass } from "../../src/daemon/control/replicas/replica-maker.ts";
import { problem } from "../../src/daemon/http/kit/response.ts";
import { Executable } from "../../src/runtime/exec/call.ts";
import { AppError, explainFailure } from "../../src/domain/index.ts";
import { referenceDriver } from "../support/exec-driver.ts";
import { quietLog } from "../support/p2p.ts";
import { realClock } from "../support/real-clock.ts";
import { withFolder } from "../support/storage.ts";

const fullDisk = () => writeFile("/dev/full", "x").catch((error: unknown) => error);

describe("an error of the disk", () => {
  it("is reported as such, with the advice to try again", async () => {
    const response = problem(await fullDisk(), "request-1");
    expect(await response.json()).toMatchObject({ code: "disk_space_low", retryable: true });
  });

  it("is also reported as such when it ends a save", async () => {
    const explain = (cause: unknown) =>
      explainFailure("snapshot_failed", "it was not saved", cause);
    expect(explain(explain(await fullDisk()))).toMatchObject({
      code: "disk_space_low",
      message: "it was not saved: the host's disk is full",
    });
    expect(explain(new Error("the guest did not stop")).code).toBe("snapshot_failed");
  });

  it("lets a replica be tried again, whichever step it has stopped", async () => {
    expect(mayPass(new AppError("snapshot_failed", "", { cause: await fullDisk() }))).toBe(true);
    expect(mayPass(new AppError("snapshot_failed"))).toBe(false);
  });

  it("does not turn an exec driver's success into a failure", () =>
    withFolder(async (root) => {
      const executable = new Executable(await referenceDriver(root), realClock, quietLog);
      // Makes the record of the call impossible to remove.
      await mkdir(join(root, "call.json"));
      const dir = join(root, "instance");
      const response = await executable.call("stop", { instance: { id: "sb-1", dir } }, { dir });
      expect(response.ended).toEqual([]);
    }));
});
