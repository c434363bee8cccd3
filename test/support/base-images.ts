/** Images that Dockerfiles of tests begin with, made from programs of this host. */
import { execFileSync } from "node:child_process";
import { copyFileSync, mkdirSync, symlinkSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { assembleOciLayout } from "./oci-image.ts";

const PASSWD = "root:x:0:0:root:/root:/bin/sh\napp:x:1000:1000::/home/app:/bin/sh\n";
const GROUP = "root:x:0:\napp:x:1000:\n";

export interface BaseImage {
  /** Programs of this host. The libraries that they need come with them. */
  readonly programs?: readonly string[];
  /** Files and folders of this host, which lie at the same path in the image. */
  readonly paths?: readonly string[];
  /** Fields of the image's configuration, such as `Env`. */
  readonly config?: Readonly<Record<string, unknown>>;
  /** Changes the tree before it is packed. */
  readonly prepare?: (tree: string) => void;
}

/** Finds the libraries of programs, as the loader does. */
const listLibraries = (program: string): string[] =>
  execFileSync("ldd", [program])
    .toString()
    .split("\n")
    .flatMap((line) => /(\/\S+) \(0x/.exec(line)?.[1] ?? []);

/** Fills the folder `tree` with all of busybox, and returns it as a tar archive. */
export function makeBaseLayer(
  tree: string,
  { programs = [], paths = [], prepare }: BaseImage = {},
): Buffer {
  for (const folder of ["bin", "etc", "home/app", "root", "tmp", "usr/bin", "var"]) {
    mkdirSync(join(tree, folder), { recursive: true });
  }
  copyFileSync("/bin/busybox", join(tree, "bin/busybox"));
  const applets = execFileSync("/bin/busybox", ["--list"]).toString().split("\n");
  for (const applet of applets) {
    if (!["", "busybox"].includes(applet)) symlinkSync("busybox", join(tree, "bin", applet));
  }
  // Scripts name it there.
  symlinkSync("/bin/busybox", join(tree, "usr/bin/env"));
  writeFileSync(join(tree, "etc/passwd"), PASSWD);
  writeFileSync(join(tree, "etc/group"), GROUP);
  const files = [...programs, ...programs.flatMap(listLibraries), ...paths];
  for (const path of new Set(files)) {
    mkdirSync(join(tree, dirname(path)), { recursive: true });
    execFileSync("cp", ["-rL", path, join(tree, dirname(path))]);
  }
  prepare?.(tree);
  return execFileSync("tar", ["-c", "--owner=0", "--group=0", "-C", tree, "."], {
    maxBuffer: 2 ** 30,
  });
}

/** Writes an image with all of busybox to `<dir>/<name>`, and returns its reference. */
export async function makeBaseImage(
  dir: string,
  name: string,
  image: BaseImage = {},
): Promise<string> {
  const tar = makeBaseLayer(join(dir, `${name}-tree`), image);
  const config = { Cmd: ["/bin/sh"], Env: ["PATH=/usr/sbin:/usr/bin:/sbin:/bin"], ...image.config };
  await assembleOciLayout(join(dir, name), {
    layers: [{ tar, compression: "none" }],
    config,
    history: [{ created: "1970-01-01T00:00:00Z" }],
  });
  return `oci:${join(dir, name)}`;
}
