/** `builtin:busybox` is made from the installed guest files. */
import { cp, readFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { buffer } from "node:stream/consumers";
import { execa } from "execa";
import { afterEach, beforeEach, expect, test } from "vitest";
import { loadConfig } from "../../../src/daemon/host/config.ts";
import { makeBuiltinImage } from "../../../src/images/source/builtin.ts";
import { createImageSource } from "../../../src/images/source/source.ts";
import { sourceOptions } from "../../../src/daemon/start/secrets.ts";
import { parseReference } from "../../../src/formats/oci/reference.ts";
import { HOST_ARCHITECTURE } from "../../../src/system/architecture.ts";
import { guestDir } from "../../support/guest.ts";
import { Pulls } from "../../support/pulls.ts";
import { steadyRandom } from "../../support/source-ports.ts";

const platform = { os: "linux", architecture: HOST_ARCHITECTURE } as const;
let pulls: Pulls;
beforeEach(async () => void (pulls = await Pulls.make()));
afterEach(() => pulls.remove());

async function resolve(settings = {}, more = {}) {
  const flags = { guest_dir: guestDir, ...settings };
  const { config } = loadConfig({ flags, environment: {}, hostname: "host" });
  const options = await sourceOptions(config, { HOME: pulls.dir });
  const { clock, log, dir: scratchDir } = pulls;
  const source = createImageSource({ clock, log, random: steadyRandom, options });
  return source.resolve("builtin:busybox", { platform, scratchDir, ...more });
}

test("the image has exactly the programs that its busybox lists, and a stable digest", async () => {
  const image = await resolve();
  const input = await buffer(image.openLayer(0));
  const { stdout: paths } = await execa("tar", ["-xv", "-C", pulls.dir], { input, lines: true });
  const { stdout: names } = await execa(join(pulls.dir, "bin/busybox"), ["--list"], {
    lines: true,
  });
  expect(new Set(paths.filter((path) => /^bin\/./.test(path)))).toEqual(
    new Set([...names, "busybox"].map((name) => `bin/${name}`)),
  );
  expect(image.config).toMatchObject({ cmd: ["sh"], entrypoint: [] });
  expect((await resolve()).digest).toBe(image.digest);
});

test.each([
  ["builtin:busybox", "builtin"],
  ["docker.io/library/builtin:busybox", "builtin"],
  ["builtin:v1", "registry"],
  ["builtin:5000/busybox", "registry"],
  ["registry.example/builtin:busybox", "registry"],
])("%s has the kind %s", (text, kind) => expect(parseReference(text).kind).toBe(kind));

test("an image policy refuses the image unless the policy lists it", async () => {
  for (const settings of [{ image_registries: "*" }, { image_digests: "required" }])
    await expect(resolve(settings)).rejects.toThrow("add builtin:busybox there");
  const image = await resolve({ image_registries: "builtin:busybox", image_digests: "required" });
  expect(image.reference).toBe("builtin:busybox");
});

test("missing or damaged guest files lead to guest install", async () => {
  const settings = { guest_dir: join(pulls.dir, "guest") };
  await expect(resolve(settings)).rejects.toThrow(/made from the guest's files.*guest install/);
  await cp(guestDir, settings.guest_dir, { recursive: true, dereference: true });
  const architecture = HOST_ARCHITECTURE === "amd64" ? "arm64" : "amd64";
  await expect(
    resolve(settings, { platform: { ...platform, architecture } }),
  ).rejects.toMatchObject({
    code: "image_platform_missing",
    message: expect.stringContaining(`--platform ${architecture}`),
  });
  const path = join(settings.guest_dir, "initramfs.cpio");
  await writeFile(path, (await readFile(path)).fill("damage", 100_000, 100_006));
  await expect(resolve(settings)).rejects.toThrow(/is damaged.*guest install/);
  await expect(makeBuiltinImage(Buffer.from("packed"), platform)).rejects.toThrow("--busybox");
});
