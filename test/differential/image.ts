/** The image of both parts: busybox, the programs of ./image, and files for volumes to copy. */
import { copyFile, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { execa } from "execa";
import { findStaticBusybox } from "../../scripts/lib/busybox.mjs";
import {
  type LayerEntry,
  makeTar,
  ociArchitecture,
  sha256Digest,
} from "../../scripts/lib/oci-layout.mjs";

const SOURCES = join(import.meta.dirname, "image");
const APPLETS =
  "sh cat chmod chown echo false hostname httpd id kill ln mkdir mv pwd rm seq sleep stat timeout touch true wget";

const toFile = (path: string, content: string | Buffer): LayerEntry => ({
  path,
  type: "file",
  content,
});
const toProgram = (name: string, sourceFile: string): LayerEntry => ({
  path: `bin/${name}`,
  type: "file",
  mode: 0o755,
  sourceFile,
});

/** Writes the image `box` to `box.tar`, and the host's programs beside it. Returns its layer. */
export async function writeImage(dir: string): Promise<Buffer> {
  const probe = join(dir, "probe");
  await execa("musl-gcc", ["-static", "-O2", "-Wall", "-o", probe, join(SOURCES, "probe.c")]);
  await copyFile(join(SOURCES, "copy-rules.sh"), join(dir, "copy-rules"));
  await copyFile(join(SOURCES, "sdk-requests.py"), join(dir, "sdk-requests"));
  const layer = await makeTar([
    ...["bin", "etc", "own", "root"].map((path): LayerEntry => ({ path, type: "directory" })),
    { path: "data", type: "directory", uid: 70, gid: 71, mode: 0o775 },
    { ...toFile("data/f", "image\n"), uid: 70, gid: 71, mode: 0o640 },
    toFile("own/f", "image\n"),
    toFile("etc/passwd", "root:x:0:0::/root:/bin/sh\napp:x:70:71::/data:/bin/sh\n"),
    toFile("etc/group", "root:x:0:\napp:x:71:\nteam:x:50:app\n"),
    toProgram("busybox", findStaticBusybox()!),
    toProgram("probe", probe),
    ...["serve", "await"].map((name) => toProgram(name, join(SOURCES, `${name}.sh`))),
    ...APPLETS.split(" ").map((name): LayerEntry => ({
      path: `bin/${name}`,
      type: "symlink",
      target: "busybox",
    })),
  ]);
  const config = {
    architecture: ociArchitecture(),
    os: "linux",
    config: { Cmd: ["serve"], Env: ["PATH=/bin"] },
    rootfs: { type: "layers", diff_ids: [sha256Digest(layer)] },
  };
  const manifest = [{ Config: "image.json", RepoTags: ["box:latest"], Layers: ["layer.tar"] }];
  const archive = await makeTar([
    toFile("manifest.json", JSON.stringify(manifest)),
    toFile("image.json", JSON.stringify(config)),
    toFile("layer.tar", layer),
  ]);
  await writeFile(join(dir, "box.tar"), archive);
  return layer;
}
