/** A daemon with real guests, and an image and files from which E2B's SDK builds templates. */
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { afterAll, beforeAll } from "vitest";
import { assembleDemoImage } from "../../../scripts/lib/demo-image.mjs";
import type { TestDaemon } from "../../support/daemon.ts";
import { evaluateSdk } from "../../support/e2b-sdk.ts";
import { guestAssets } from "../../support/guest.ts";
import { guestDaemon } from "../../support/guest-daemon.ts";

let dir: string;
let image: string;
export let daemon: TestDaemon;

/** Registers this setup's hooks in the calling test file. */
export function useE2bBuilder(): void {
  beforeAll(async () => {
    await guestAssets();
    dir = mkdtempSync(join(tmpdir(), "tc-e2b-build-"));
    ({ reference: image } = await assembleDemoImage(join(dir, "image")));
    mkdirSync(join(dir, "context/app/deep"), { recursive: true });
    const files = {
      "app/main.txt": "main\n",
      "app/deep/one.txt": "one\n",
      "a.txt": "a\n",
      b: "b\n",
    };
    for (const [name, text] of Object.entries(files))
      writeFileSync(join(dir, "context", name), text);
    daemon = await guestDaemon(["--p2p-listen", "/ip4/127.0.0.1/tcp/0"]);
    await daemon.start();
  });
  afterAll(async () => {
    await daemon.remove();
    rmSync(dir, { recursive: true, force: true });
  });
}

/** Has `build(template, name, options)`, which returns the build with its log. */
export const sdk = (body: string): Promise<unknown> => {
  const { url } = daemon;
  const env = {
    E2B_API_KEY: `e2b_${"0".repeat(40)}`,
    E2B_API_URL: `${url}/e2b`,
    E2B_SANDBOX_URL: url,
  };
  const script = `
    const { Template, Sandbox, waitForPort } = sdk;
    const begin = () => Template({ fileContextPath: ${JSON.stringify(join(dir, "context"))} });
    const IMAGE = ${JSON.stringify(image)};
    const build = async (template, name, options = {}) => {
      const log = [];
      const sizes = { cpuCount: 1, memoryMB: 128, minFreeDiskMb: 64 };
      const onBuildLogs = (entry) => log.push(entry.message);
      const made = await Template.build(template, name, { ...sizes, onBuildLogs, ...options })
        .catch((error) => ({ error: error.constructor.name + ": " + error.message, at: error.stack }));
      return { ...made, log };
    };
    const run = async (name, command, options) => {
      const one = await Sandbox.create(name, { timeoutMs: 120_000 });
      const { stdout } = await one.commands.run(command, options).finally(() => one.kill());
      return stdout;
    };
    ${body}`;
  return evaluateSdk(script, { env });
};
