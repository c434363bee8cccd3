/** Images and nodes of both architectures. */
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { expect } from "vitest";
import { assembleDemoImage } from "../../scripts/lib/demo-image.mjs";
import { writeIndex } from "../../scripts/lib/oci-layout.mjs";
import type { TemplateInfo } from "../../src/domain/index.ts";
import { TestDaemon, waitFor } from "./daemon.ts";

/** Writes the demo image, whose page names its architecture, and returns the reference. */
export async function writeImageFor(dir: string, ...architectures: string[]): Promise<string> {
  const manifests = [];
  for (const architecture of architectures) {
    await assembleDemoImage(dir, { architecture, text: architecture });
    const index = JSON.parse(await readFile(join(dir, "index.json"), "utf8")) as {
      manifests: object[];
    };
    manifests.push(...index.manifests);
  }
  await writeIndex(dir, manifests);
  return `oci:${dir}:demo`;
}

/** Runs a command that must succeed, and returns its output. */
export async function succeed(daemon: TestDaemon, ...args: string[]): Promise<string> {
  const { code, stdout, stderr } = await daemon.cli(args);
  expect(code, `${args.join(" ")}: ${stderr}`).toBe(0);
  return stdout.trim();
}

export const readTemplate = async (daemon: TestDaemon, name: string) =>
  (await daemon.get(`/v1/templates/${name}`)) as TemplateInfo;

/** Waits until the template's variant has that status. */
export const awaitVariant = (daemon: TestDaemon, name: string, status = "READY") =>
  waitFor(
    `a ${status} variant of ${name}`,
    async () => {
      const { variants } = (await daemon.request("GET", `/v1/templates/${name}`))
        .body as TemplateInfo;
      return variants?.find((one) => one.status === status);
    },
    90_000,
  );
