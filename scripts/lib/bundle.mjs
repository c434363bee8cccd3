/**
 * Compiles entry points of src/ with everything that they import. Few files load faster than many:
 * loading the daemon's 1,260 modules one by one costs a second of processor time at each start.
 * The output is CommonJS, because `cli/code-cache` runs the files as scripts of node:vm.
 */
import { writeFile } from "node:fs/promises";
import { join, posix } from "node:path";
import { fileURLToPath } from "node:url";
import { rolldown } from "rolldown";
import { minifySync } from "rolldown/utils";
import { checkNodeVersion } from "../setup/node-version.cjs";

const root = fileURLToPath(new URL("../..", import.meta.url));
const source = `${root}src/`;

const MAIN = "cli/main.ts";
/** Takes the place of MAIN in the output, and loads it. */
const MAIN_LOADER = "cli/code-cache/main.ts";
const VM_WORKER = "runtime/qemu/worker-thread.ts";

/** The executable, its helper programs and the worker threads, which are started by path. */
export const ENTRIES = [
  MAIN,
  "cli/host-check/cleaner.ts",
  "system/bulk/bulk-thread.ts",
  "daemon/host/memory-brake/brake-thread.ts",
  "images/rootfs-thread.ts",
  "runtime/nbd/main.ts",
  "runtime/nbd/serving-thread.ts",
  VM_WORKER,
  "daemon/proxy/proxy-thread.ts",
  "daemon/packets/packet-thread.ts",
  "daemon/start/refs-thread.ts",
  "gossip/channels/thread.ts",
];

/**
 * Packages that stay in node_modules: level finds its native part by its own path, those of the
 * page are read as text files, and libp2p and the daemon must share one instance of xsalsa20.
 */
export const APART_PACKAGES = [
  "level",
  "htmx.org",
  "chartist",
  "@xterm/xterm",
  "@xterm/addon-fit",
  "xsalsa20",
];
const APART = new RegExp(`^(${APART_PACKAGES.join("|").replaceAll(".", "\\.")})(/|$)`);

/**
 * Compiler options for all of the project's TypeScript. The target is the oldest supported Node.js.
 * @satisfies {import("rolldown").InputOptions}
 */
export const COMPILER = {
  cwd: root,
  platform: "node",
  external: APART,
  transform: { target: "node26" },
};

/** Maps the folders of shipped files from src/ to dist/. The manual names the place of the agent. */
export const ASSETS = { "ui/assets": "ui/assets", "runtime/assets": "daemon/runtime/assets" };

const MARK = /SOURCE_URL_OF\("([^"]+)"\)/g;

/**
 * Keeps `import.meta.url` as if each source file were compiled to its own file, so that relative
 * paths to shipped files are the same in src/ and dist/.
 */
const sourceUrls = {
  name: "source-urls",
  transform: {
    filter: { id: /\.ts$/, code: "import.meta.url" },
    handler(code, id) {
      if (!id.startsWith(source)) return null;
      const compiled = id.slice(source.length).replace(/\.ts$/, ".js");
      return code
        .replace('"../runtime/assets/"', `"../${ASSETS["runtime/assets"]}/"`)
        .replaceAll("import.meta.url", `SOURCE_URL_OF("${compiled}")`);
    },
  },
  renderChunk(code, chunk) {
    if (!code.includes("SOURCE_URL_OF")) return null;
    const from = posix.dirname(chunk.fileName);
    return code.replaceAll(MARK, (_, file) => {
      const path = `__dirname + "/${posix.relative(from, file)}"`;
      return `require("node:url").pathToFileURL(${path}).href`;
    });
  },
};

/** `asciiOnly` skips tagged templates, as a tag may read their raw text. That of pages does not. */
const asciiPages = {
  name: "ascii-pages",
  transform: {
    filter: { id: /\.ts$/, code: "html`" },
    handler(code) {
      if (code.includes("String.raw")) return null;
      return code.replaceAll(
        /[\u0080-\uffff]/g,
        (one) => `\\u${one.charCodeAt(0).toString(16).padStart(4, "0")}`,
      );
    },
  },
};

/** The imports of our own code, and the one that commander needs only for external commands. */
const BUILTIN = /^(?:let|\tconst) (node_\w+|childProcess) = (require\("node:[\w/]+"\));$/gm;

/**
 * Loads each module of Node.js at its first use. A command uses few of those that its file imports,
 * and each costs up to a sixth of an empty program's time. In each VM worker, they cost memory.
 */
const lazyBuiltins = {
  name: "lazy-builtins",
  renderChunk(code, chunk) {
    if (![MAIN, VM_WORKER].some((entry) => chunk.moduleIds.includes(source + entry))) return null;
    for (const [declaration, name, load] of [...code.matchAll(BUILTIN)]) {
      const uses = new RegExp(`(?<![\\w$.])${name}\\.`, "g");
      const rest = code.replace(declaration, "").replaceAll(uses, "");
      if (new RegExp(`\\b${name}\\b`).test(rest)) continue;
      code = code.replace(declaration, `let ${name};`).replaceAll(uses, `(${name} ??= ${load}).`);
    }
    return code;
  },
};

/** Every command reads this file whole. The other files keep their lines, for stack traces. */
const compactMain = {
  name: "compact-main",
  generateBundle(_options, files) {
    const main = Object.values(files).find((file) => file.moduleIds?.includes(source + MAIN));
    if (main === undefined) return;
    const codegen = { removeWhitespace: true, asciiOnly: true };
    const options = { compress: false, mangle: { toplevel: false }, codegen };
    const { code, errors } = minifySync(main.fileName, main.code, options);
    if (errors.length > 0) this.error(errors[0].message);
    main.code = code;
  },
};

/**
 * @param entries paths below src/; each keeps its path in `folder`, ending in .js
 * @returns the packages that are bundled into the output, by folder
 */
export async function bundle(entries, folder) {
  // Entries that shared their files would each load many small ones.
  const outputs = await Promise.all(
    entries.map((path) =>
      path === MAIN ? bundleMain(folder) : bundleEntry(path, path.replace(/\.ts$/, ".js"), folder),
    ),
  );
  const modules = outputs.flat().flatMap((file) => file.moduleIds ?? []);
  await writeFile(join(folder, "package.json"), '{ "type": "commonjs" }\n');
  const packages = modules.map((id) => /^.*\/node_modules\/(@[^/]+\/)?[^/]+/.exec(id)?.[0]);
  return [...new Set(packages.filter((path) => path !== undefined))].sort();
}

/**
 * Without `--`, Node.js takes our `--env-file` for its own: it reads that file without a limit, and
 * obeys its NODE_OPTIONS. The second line is a command for sh, and a string with a comment for
 * Node.js. `env -S` would do the same, but busybox lacks it.
 */
const LAUNCHER = '#!/usr/bin/env sh\n":" //; exec node -- "$0" "$@"';

/** Each file that has a code cache has the hash of its content in its name, so none is outdated. */
async function bundleMain(folder) {
  const output = await bundleEntry(MAIN, "chunks/main-[hash].js", folder);
  const MAIN_CHUNK = JSON.stringify(
    posix.basename(output.find((file) => file.type === "chunk" && file.isEntry).fileName),
  );
  const loader = await bundleEntry(MAIN_LOADER, "daemon/main.js", folder, {
    // A Node.js that is too old must parse the whole file to reach the check.
    transform: { define: { MAIN_CHUNK }, target: "es2019" },
    intro: `(${checkNodeVersion})();`,
    postBanner: LAUNCHER,
  });
  return [...output, ...loader];
}

/**
 * @param {{ transform?: object, intro?: string, postBanner?: string }} [options] `intro` runs before
 * the imports, and `postBanner` begins the file
 */
async function bundleEntry(path, entryFileNames, folder, options = {}) {
  const { transform, intro, postBanner } = options;
  const build = await rolldown({
    ...COMPILER,
    input: `src/${path}`,
    transform: { ...COMPILER.transform, ...transform },
    preserveEntrySignatures: false,
    // On a busy machine, each build would print advice about its speed.
    checks: { bundlerTimings: false },
    // The group `start` below already decides which file has the modules that an entry shares.
    experimental: { chunkOptimization: { avoidRedundantChunkLoads: false } },
    plugins: [sourceUrls, asciiPages, lazyBuiltins, compactMain],
  });
  try {
    const { output } = await build.write({
      dir: folder,
      format: "cjs",
      strict: true,
      intro,
      postBanner,
      dynamicImportInCjs: false,
      // What an entry imports at its start is in one file, also if other files need parts of it.
      codeSplitting: { groups: [{ name: "start", tags: ["$initial"] }] },
      entryFileNames,
      chunkFileNames: "chunks/[name]-[hash].js",
      // V8 keeps all source text in memory, with two bytes a character if one is not ASCII.
      comments: { legal: true, annotation: false, jsdoc: false },
      minify: {
        compress: false,
        mangle: false,
        codegen: { removeWhitespace: false, asciiOnly: true },
      },
    });
    return output;
  } finally {
    await build.close();
  }
}
