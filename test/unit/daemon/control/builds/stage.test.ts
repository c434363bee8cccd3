/** A stage that fails lets go of its results, which could otherwise never be evicted. */
import { expect, test } from "vitest";
import { toCapabilities } from "../../../../../src/domain/index.ts";
import { BuildDisks } from "../../../../../src/daemon/control/builds/build-disks.ts";
import { Stage } from "../../../../../src/daemon/control/builds/stage.ts";

test.each(["forget", "addAlias", "stop"])(
  "a stage holds no result after %s has failed",
  async (failing) => {
    const held = new Set<unknown>();
    const pin = async (result: object) => (held.add(result), result);
    const onDisk = (name: string) => async () => {
      if (name === failing) throw new Error("EIO: i/o error");
    };
    const reservation = { started: () => undefined, release: () => undefined };
    const deps = {
      cache: {
        find: async (keys: string[]) =>
          keys.includes("parent") ? pin({ key: "parent", path: ["parent"] }) : undefined,
        addAlias: onDisk("addAlias"),
        keep: pin,
        forget: onDisk("forget"),
        release: (result: object) => held.delete(result),
        allocate: () => ({ id: "x" }),
      },
      driver: {
        capabilities: toCapabilities(["buildSteps"]),
        restore: onDisk("restore"),
        snapshotSandbox: async () => ({}),
        remove: onDisk("stop"),
        guest: async () => ({ folders: { make: onDisk("make") } }),
      },
      memory: { reserveBuild: async () => reservation },
      space: { reserve: async () => reservation },
      guest: { memoryMib: 1 },
      buildDisks: new BuildDisks({}),
      buildEgress: new Map(),
      owner: { jobId: "job-1" },
      quotas: { within: (_project: unknown, _demand: unknown, work: () => unknown) => work() },
      sandboxesDir: "/sandboxes",
      force: true,
      signal: new AbortController().signal,
      announce: () => undefined,
    };
    const parent = { requestPath: ["parent"], image: { env: [], user: "", working_dir: "" } };
    const input = { steps: [{ type: "workdir", path: "/app" }], parent, location: () => "step 1" };
    const stage = new Stage(deps as never, input as never);
    await expect(stage.make()).rejects.toThrow("EIO");
    await stage.release();
    expect([...held]).toEqual([]);
  },
);
