/** Builds what users import from the package: ES modules, and its type declarations. */
import { mkdirSync, readFileSync, writeFileSync } from "node:fs";
import { dirname, join } from "node:path";
import { build } from "rolldown";
import { isolatedDeclarationSync } from "rolldown/experimental";
import { COMPILER } from "./bundle.mjs";

const ENTRY = "client/library/index.ts";

/**
 * Derives each declaration from its own file, which takes milliseconds where the type checker takes
 * many seconds. The files that public types import must therefore spell out their exports' types.
 */
function writeDeclarations(folder) {
  const paths = new Set([ENTRY]);
  for (const path of paths) {
    const source = readFileSync(join(COMPILER.cwd, "src", path), "utf8");
    const { code, errors } = isolatedDeclarationSync(path, source);
    if (errors.length > 0) throw new Error(`src/${path}: ${errors[0].message}`);
    const declaration = code.replaceAll(
      /^((?:import|export) .* from) "(.+)";$/gm,
      (_, start, name) => {
        if (!name.startsWith(".")) throw new Error(`src/${path}: users have no types of ${name}`);
        paths.add(join(dirname(path), name));
        return `${start} "${name.replace(/\.ts$/, ".mjs")}";`;
      },
    );
    const target = join(folder, path.replace(/\.ts$/, ".d.mts"));
    mkdirSync(dirname(target), { recursive: true });
    writeFileSync(target, declaration);
  }
}

/**
 * A user's bundle in CommonJS may lack `import.meta.url`. The bundled packages need only modules of
 * Node.js, so any path serves.
 */
const withoutOwnUrl = {
  name: "without-own-url",
  renderChunk(code, { fileName }) {
    const changed = code.replace(
      "createRequire(import.meta.url)",
      "createRequire(process.execPath)",
    );
    if (changed.includes("import.meta"))
      throw new Error(`the library's ${fileName} uses import.meta`);
    return changed;
  },
};

export async function buildLibrary(folder) {
  const dir = join(folder, dirname(ENTRY));
  await build({
    ...COMPILER,
    input: `src/${ENTRY}`,
    plugins: [withoutOwnUrl],
    output: {
      dir,
      entryFileNames: "index.mjs",
      chunkFileNames: "[name]-[hash].mjs",
      keepNames: true,
    },
  });
  writeDeclarations(folder);
}
