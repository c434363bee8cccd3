// Creates the OCI layout of the tests and the benches: static busybox, a web page and its server,
// in 3 layers.
import { mkdirSync, readFileSync } from "node:fs";
import { findStaticBusybox } from "./busybox.mjs";
import { unpackPackages } from "./unpacked-packages.mjs";
import { assembleOciLayout, ociArchitecture } from "./oci-layout.mjs";

/** @import { Layer, LayerEntry } from "./oci-layout.mjs" */

/** Begins a page. Some HTTP clients refuse a response whose header lines end differently. */
const CGI_START = "#!/bin/sh\nprintf 'content-type: text/plain\\r\\n\\r\\n'\n";

/** Reads this host's static busybox, or the distribution's for another architecture. */
export function findBusybox(architecture) {
  const root =
    architecture === ociArchitecture() ? "/" : unpackPackages(["busybox-static"], { architecture });
  const found = findStaticBusybox(root);
  if (found === undefined) throw new Error("busybox-static is not installed");
  return readFileSync(found);
}

/**
 * Writes an OCI layout to `dir`, tagged `demo`. `pages` adds shell programs in /cgi-bin, by name.
 * `files` adds other files, by path.
 * @returns {Promise<{reference: string, layers: number, bytes: number}>}
 */
export async function assembleDemoImage(
  dir,
  { text = "hello from a sandbox", pages = {}, files = {}, architecture = ociArchitecture() } = {},
) {
  mkdirSync(dir, { recursive: true });
  const applets = [
    "sh",
    "httpd",
    "ls",
    "cat",
    "sleep",
    "ps",
    "mkdir",
    "echo",
    "date",
    "od",
    "head",
  ];
  /** @returns {LayerEntry} */
  const file = (path, content, mode = 0o644) => ({ path, type: "file", mode, content });
  /** @returns {LayerEntry} */
  const folder = (path) => ({ path, type: "directory", mode: 0o755 });
  /** @returns {LayerEntry} */
  const link = (path, target) => ({ path, type: "symlink", mode: 0o777, target });
  /** @type {Layer[]} */
  const layers = [
    {
      entries: [
        ...["bin", "etc", "www", "www/cgi-bin", "tmp", "root"].map(folder),
        file("bin/busybox", findBusybox(architecture), 0o755),
        ...applets.map((name) => link(`bin/${name}`, "busybox")),
      ],
    },
    {
      entries: [
        file("etc/passwd", "root:x:0:0:root:/root:/bin/sh\n"),
        file("etc/group", "root:x:0:\n"),
        file("www/index.html", "this page is replaced by the next layer\n"),
        file("www/unwanted.html", "and this one is removed by it\n"),
      ],
    },
    {
      entries: [
        file("www/index.html", `${text}\n`),
        file("www/.wh.unwanted.html", ""),
        file("www/health", "ok\n"),
        file("www/cgi-bin/random", `${CGI_START}od -An -tx1 -N16 /dev/urandom\ndate +%s\n`, 0o755),
        // Stores the given word on the disk and returns it, to show that a rollback restores the
        // disk.
        file(
          "www/cgi-bin/note",
          CGI_START + '[ -z "$QUERY_STRING" ] || echo "$QUERY_STRING" > /tmp/note\ncat /tmp/note\n',
          0o755,
        ),
        ...Object.entries(files).map(([path, content]) => file(path, content)),
        ...Object.entries(pages).map(([name, commands]) =>
          file(`www/cgi-bin/${name}`, `${CGI_START}${commands}\n`, 0o755),
        ),
      ],
    },
  ];
  const made = await assembleOciLayout(dir, {
    layers,
    tag: "demo",
    architecture,
    config: {
      Entrypoint: ["/bin/httpd", "-f", "-v", "-p", "8080"],
      Cmd: ["-h", "/www"],
      Env: ["PATH=/bin", "DEMO=yes"],
      WorkingDir: "/www",
      ExposedPorts: { "8080/tcp": {} },
    },
  });
  const bytes = made.layers.reduce((sum, layer) => sum + (layer.size ?? 0), 0);
  return { reference: `oci:${dir}:demo`, layers: layers.length, bytes };
}
