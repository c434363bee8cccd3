/**
 * Compiles entry points of src/ with everything that they import. Few files load faster than many:
 * loading the daemon's 1,260 modules one by one costs a second of processor time at each start.
 */
import { posix } from "node:path";
import { fileURLToPath } from "node:url";
import { rolldown } from "rolldown";

const root = fileURLToPath(new URL("../..", import.meta.url));
const source = `${root}src/`;

/** The executable, the disk server and the worker threads, which are started by path. */
export const ENTRIES = [
  "daemon/main.ts",
  "daemon/host/bulk/bulk-thread.ts",
  "daemon/images/rootfs-thread.ts",
  "daemon/runtime/nbd/main.ts",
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
 */
export const COMPILER = {
  cwd: root,
  platform: "node",
  external: APART,
  transform: { target: "node20.19" },
};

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
      return code.replaceAll("import.meta.url", `SOURCE_URL_OF("${compiled}")`);
    },
  },
  renderChunk(code, chunk) {
    if (!code.includes("SOURCE_URL_OF")) return null;
    const from = posix.dirname(chunk.fileName);
    return code.replaceAll(MARK, (_, file) => {
      return `new URL("${posix.relative(from, file)}", import.meta.url).href`;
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

/**
 * @param entries paths below src/; each keeps its path in `folder`, ending in .js
 * @returns the packages that are bundled into the output, by folder
 */
export async function bundle(entries, folder) {
  const build = await rolldown({
    ...COMPILER,
    input: Object.fromEntries(entries.map((path) => [path.replace(/\.ts$/, ""), `src/${path}`])),
    plugins: [sourceUrls, asciiPages],
  });
  try {
    const { output } = await build.write({
      dir: folder,
      format: "esm",
      chunkFileNames: "chunks/[name]-[hash].js",
      // V8 keeps all source text in memory, with two bytes a character if one is not ASCII.
      comments: { legal: true, annotation: false, jsdoc: false },
      minify: {
        compress: false,
        mangle: false,
        codegen: { removeWhitespace: false, asciiOnly: true },
      },
    });
    const modules = output.flatMap((file) => (file.type === "chunk" ? file.moduleIds : []));
    const packages = modules.map((id) => /^.*\/node_modules\/(@[^/]+\/)?[^/]+/.exec(id)?.[0]);
    return [...new Set(packages.filter((path) => path !== undefined))].sort();
  } finally {
    await build.close();
  }
}
