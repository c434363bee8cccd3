// Compiles src/ to dist/, and makes the executable work from a packed tarball.
import { chmodSync, cpSync, readFileSync, readdirSync, rmSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { fileURLToPath } from "node:url";
import { ASSETS, bundle, ENTRIES } from "./lib/bundle.mjs";
import { buildLibrary } from "./lib/library.mjs";

const root = dirname(dirname(fileURLToPath(import.meta.url)));

/** Collects the licence texts of the packages that are bundled into the output. */
function licences(packages) {
  const texts = packages.map((folder) => {
    const { name, version, license } = JSON.parse(
      readFileSync(join(folder, "package.json"), "utf8"),
    );
    const files = readdirSync(folder).filter((file) => /^(licen[cs]e|notice|copying)/i.test(file));
    const own = files.sort().map((file) => readFileSync(join(folder, file), "utf8").trim());
    return [`${name} ${version} (${license})`, ...own].join("\n\n");
  });
  return `${texts.join(`\n\n${"-".repeat(80)}\n\n`)}\n`;
}

const dist = join(root, "dist");
rmSync(dist, { recursive: true, force: true });
const [packages] = await Promise.all([bundle(ENTRIES, dist), buildLibrary(dist)]);
writeFileSync(join(dist, "third-party-licences.txt"), licences(packages));
for (const [from, to] of Object.entries(ASSETS)) {
  cpSync(join(root, "src", from), join(dist, to), { recursive: true });
}
// The bundler writes mode 0644. npm corrects it at installation, but an unpacked tarball needs it
// set.
chmodSync(join(dist, "daemon/main.js"), 0o755);
