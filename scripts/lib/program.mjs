/**
 * Compiles programs of the project's TypeScript for tests, benches and the simulation. Each becomes
 * one file, which loads ten times faster than its separate modules.
 */
import { createHash } from "node:crypto";
import { mkdirSync, readdirSync, renameSync, rmSync, statSync, writeFileSync } from "node:fs";
import { basename, dirname, join } from "node:path";
import { fileURLToPath, pathToFileURL } from "node:url";
import { rolldown } from "rolldown";
import { COMPILER } from "./bundle.mjs";

const root = fileURLToPath(new URL("../..", import.meta.url));
/** Lies below node_modules, so that a program finds the packages that are not bundled. */
const kept = join(root, "node_modules/.cache/templatecenter-programs");
const OLD_MS = 24 * 3_600_000;

/** Makes paths relative to a source file resolve as in src/, wherever the compiled program lies. */
const sourceUrls = {
  name: "source-urls",
  transform: {
    filter: { id: /(\.ts|\/lib\/native\.mjs)$/, code: "import.meta." },
    handler: (code, id) =>
      code
        .replaceAll("import.meta.url", JSON.stringify(pathToFileURL(id).href))
        .replaceAll("import.meta.dirname", JSON.stringify(dirname(id))),
  },
};

/** @param mutant an entry of test/simulation/mutants.mjs, which changes a file's text */
const applyMutant = (mutant) => ({
  name: "mutant",
  transform: {
    filter: { id: /\.ts$/ },
    handler(code, id) {
      if (!id.endsWith(`/${mutant.file}`)) return null;
      for (const { find, replace } of [mutant, ...(mutant.also ?? [])]) {
        if (code.split(find).length !== 2) {
          throw new Error(`the text that the mutant replaces must occur exactly once: ${find}`);
        }
        code = code.replace(find, () => replace);
      }
      return code;
    },
  },
});

function removeOld() {
  for (const name of readdirSync(kept)) {
    const { mtimeMs } = statSync(join(kept, name), { throwIfNoEntry: false }) ?? {};
    if (mtimeMs < Date.now() - OLD_MS) rmSync(join(kept, name), { force: true });
  }
}

const compiled = new Map();

/**
 * Compiles one TypeScript file with everything that it imports.
 * @param path from the project's folder
 * @returns the path of the compiled program
 */
export function compileProgram(path, /** @type {{ mutant?: any }} */ { mutant } = {}) {
  const name = `${path} ${mutant?.name ?? ""}`;
  if (!compiled.has(name)) compiled.set(name, compile(path, mutant));
  return compiled.get(name);
}

async function compile(path, mutant) {
  const build = await rolldown({
    ...COMPILER,
    // A program may build the daemon, and the bundler has a native part.
    external: [COMPILER.external, join(root, "scripts/lib/bundle.mjs")],
    makeAbsoluteExternalsRelative: false,
    input: path,
    plugins: [...(mutant === undefined ? [] : [applyMutant(mutant)]), sourceUrls],
  });
  const { output } = await build.generate({ format: "esm", codeSplitting: false });
  await build.close();
  const { code } = output[0];
  const hash = createHash("sha256").update(code).digest("hex").slice(0, 16);
  const file = join(kept, `${basename(path, ".ts")}-${hash}.mjs`);
  mkdirSync(kept, { recursive: true });
  removeOld();
  // Also rewrites an existing file, because other processes remove files that were not written for
  // long.
  writeFileSync(`${file}.${process.pid}`, code);
  renameSync(`${file}.${process.pid}`, file);
  return file;
}
