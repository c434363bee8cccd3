/** Serves the distribution's busybox as `busybox:1.37`, the image of the manual's examples. */
import { execFileSync } from "node:child_process";
import { readFile, readdir } from "node:fs/promises";
import { join } from "node:path";
import { findBusybox } from "../../scripts/lib/demo-image.mjs";
import {
  type LayerEntry,
  sha256Digest,
  writeImage,
  writeIndex,
} from "../../scripts/lib/oci-layout.mjs";
import type { SecretServer } from "../support/secret-server.ts";

async function writeLayout(dir: string): Promise<void> {
  const programs = String(execFileSync("busybox", ["--list"]))
    .trim()
    .split("\n");
  const manifests = [];
  for (const architecture of ["amd64", "arm64"]) {
    const entries: LayerEntry[] = [
      ...programs
        .filter((name) => name !== "busybox")
        .map((name) => ({ path: `bin/${name}`, type: "symlink", target: "busybox" }) as const),
      { path: "bin/busybox", type: "file", mode: 0o755, content: findBusybox(architecture) },
      { path: "etc/passwd", type: "file", mode: 0o644, content: "root:x:0:0:root:/root:/bin/sh\n" },
      { path: "root", type: "directory", mode: 0o700 },
      { path: "tmp", type: "directory", mode: 0o1777 },
    ];
    const image = { layers: [{ entries }], architecture, config: { Cmd: ["sh"] } };
    manifests.push((await writeImage(dir, image)).manifest);
  }
  await writeIndex(dir, manifests);
}

export async function serveBusybox({ handlers }: SecretServer, dir: string): Promise<void> {
  await writeLayout(dir);
  handlers.set(
    "/v2/library/busybox/manifests/0.0",
    (_, response) => void response.writeHead(404).end(),
  );
  const blobs = (await readdir(join(dir, "blobs/sha256"))).map((name) => `blobs/sha256/${name}`);
  for (const file of ["index.json", ...blobs]) {
    const bytes = await readFile(join(dir, file));
    const [digest, isIndex] = [sha256Digest(bytes), file === "index.json"];
    const headers = {
      "content-type": `application/vnd.oci.image.${isIndex ? "index" : "manifest"}.v1+json`,
      "content-length": bytes.length,
      "docker-content-digest": digest,
    };
    for (const path of [`manifests/${digest}`, isIndex ? "manifests/1.37" : `blobs/${digest}`])
      handlers.set(
        `/v2/library/busybox/${path}`,
        (_, response) => void response.writeHead(200, headers).end(bytes),
      );
  }
}
