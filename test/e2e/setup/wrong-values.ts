/** A daemon with one object of each kind and no guests, and what its errors must never contain. */
import { mkdtemp, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { assembleOciLayout } from "../../../scripts/lib/oci-layout.mjs";
import type { CliIo } from "../../../src/client/api/io.ts";
import { SILENT_IO } from "../../../src/client/library/connection.ts";
import { runCli } from "../../../src/cli/run.ts";
import { TestDaemon } from "../../support/daemon.ts";
import { referenceDriver } from "../../support/exec-driver.ts";
import { scaled } from "../../support/time-scale.ts";
import { createPrinter } from "../../../src/client/api/plain-text.ts";

export const POINTER = /(^|[\s(])\/[a-z_]+(\/[\w~]+)*:? (must|is|has|needs|cannot|may)\b|\/\d+\//;
export const ZOD_WORDING =
  /too (big|small)|invalid (input|option|string|key|url|iso|ipv|uuid|discrim)|expected \w+, received|unrecognized key|must match pattern|has the wrong form|"\|"/i;

export async function startSweptNode() {
  const dir = await mkdtemp(join(tmpdir(), "tc-wrong-"));
  const image = `oci:${join(dir, "image")}:demo`;
  const entries = [{ path: "data", type: "file" as const, content: Buffer.from("data") }];
  await assembleOciLayout(join(dir, "image"), { layers: [{ entries }], tag: "demo" });
  await writeFile(join(dir, "Dockerfile"), `FROM ${image}\n`);
  const containers = [{ image: { image: `rfs-${"0".repeat(24)}` } }];
  await writeFile(join(dir, "request.json"), JSON.stringify({ containers }));
  const daemon = await TestDaemon.make(
    "exec",
    [...["--exec-driver", await referenceDriver(dir)], ...["--p2p-listen", "/ip4/127.0.0.1/tcp/0"]],
    // No wrong value may lead to a registry.
    { env: { TEMPLATECENTER_IMAGE_REGISTRIES: `oci:${dir}/*` } },
  );
  await daemon.start();

  /** Runs the command line in this process, because a sweep has hundreds of them. */
  async function run(args: readonly string[], calledAs?: string) {
    let err = "";
    const io: CliIo = {
      ...SILENT_IO,
      err: createPrinter((text) => (err += text)),
      readStdin: async () => "value",
      env: { TEMPLATECENTER_DATA_DIR: daemon.dataDir },
      interrupted: AbortSignal.timeout(scaled(20_000)),
    };
    return { code: await runCli(args, io, { version: "1.2.3", calledAs }), err };
  }

  for (const line of [
    `tpl create-from-image --image ${image} --name web --writable-layer-size 64m --memory 64 --wait`,
    "sandbox run web --name box",
    "project create team",
    "network create lan",
    "secret create KEY --host a.test",
  ]) {
    const { code, err } = await run(line.split(" "));
    if (code !== 0) throw new Error(`${line}: ${err}`);
  }
  const remove = async (): Promise<void> => {
    await daemon.remove();
    await rm(dir, { recursive: true, force: true });
  };
  return { daemon, dir, image, run, remove };
}

export type SweptNode = Awaited<ReturnType<typeof startSweptNode>>;
