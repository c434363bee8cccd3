import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll, describe, expect, test } from "vitest";
import { readInjectionPlan } from "../../../../src/daemon/start/injected-files.ts";
import { makeCertificate, makePair } from "../../../support/certificates.ts";

let dir: string;
let files: { caFile: string; envdPath: string };
beforeAll(async () => {
  dir = await mkdtemp(join(tmpdir(), "templatecenter-bake-"));
  files = { caFile: join(dir, "ca.crt"), envdPath: join(dir, "envd") };
});
afterAll(() => rm(dir, { recursive: true, force: true }));

const inject = (value: string) => ({
  container_overrides: { annotations: { "cube.master.inject_envd": value } },
});

describe("the plan of what is injected into a root filesystem", () => {
  test("fails with the name of the CA file when the CA is requested but missing", async () => {
    await expect(readInjectionPlan({ with_cube_ca: true }, files)).rejects.toMatchObject({
      code: "ca_invalid",
      message: expect.stringContaining("ca.crt"),
    });
  });
  test("includes an installed CA unless the request says otherwise", async () => {
    expect((await readInjectionPlan({}, files)).caFingerprint).toBe("");
    await writeFile(files.caFile, makeCertificate("Test CA"));
    expect((await readInjectionPlan({}, files)).caFingerprint).toMatch(/^[0-9a-f]{64}$/);
    expect((await readInjectionPlan({ with_cube_ca: false }, files)).caFingerprint).toBe("");
  });
  test("takes a CA file with two certificates, and refuses one with a key", async () => {
    await writeFile(files.caFile, makeCertificate("One") + makeCertificate("Two"));
    expect((await readInjectionPlan({}, files)).caFingerprint).toMatch(/^[0-9a-f]{64}$/);
    await writeFile(files.caFile, Object.values(makePair("One")).join(""));
    await expect(readInjectionPlan({ with_cube_ca: true }, files)).rejects.toMatchObject({
      code: "ca_invalid",
    });
  });
  test("injects the agent only for the exact value true, and fails without its file", async () => {
    const without = { ...inject("yes"), with_cube_ca: false };
    expect((await readInjectionPlan(without, files)).envdSha256).toBe("");
    const requested = { ...inject("true"), with_cube_ca: false };
    await expect(readInjectionPlan(requested, files)).rejects.toMatchObject({
      code: "envd_missing",
    });
    await writeFile(files.envdPath, "agent");
    const plan = await readInjectionPlan(requested, files);
    expect(Buffer.from(plan.inputs.envd ?? []).toString()).toBe("agent");
    expect(plan.envdSha256).toMatch(/^[0-9a-f]{64}$/);
  });
});
