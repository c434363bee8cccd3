/**
 * Loads the CommonJS files of one folder with V8's code cache. Without it, compiling takes most of
 * a command's time. Each cache lies beside its file, so only those who may change the code can
 * change the cache. Where the folder is read-only, the files are compiled at every start.
 * `module.enableCompileCache` saves only about half as much time.
 */
import {
  accessSync,
  chmodSync,
  constants,
  readFileSync,
  renameSync,
  rmSync,
  writeFileSync,
} from "node:fs";
import { join } from "node:path";
import { Script } from "node:vm";

type Require = (id: string) => unknown;
interface Module {
  exports: unknown;
}
type ModuleFunction = (...scope: [unknown, Require, Module, string, string]) => void;

/** A cache's file has the uses in its first line, followed by V8's data. */
interface Cache {
  readonly uses: readonly string[];
  readonly data: Buffer;
}

const MAX_USES = 200;

export interface Loader {
  /** Runs a file of the folder once, and returns its exports. */
  readonly load: (name: string) => unknown;
  /**
   * Stores what V8 has compiled so far. V8 compiles a function at its first call, so each cache is
   * written once more for every new kind of use. Never throws.
   * @param use a word for what the process has done
   */
  readonly saveCaches: (use: string) => void;
}

/** @param requireOther loads everything but the files of the folder */
export function createLoader(folder: string, requireOther: Require): Loader {
  const modules = new Map<string, Module>();
  const compiled: { path: string; script: Script; uses: readonly string[] }[] = [];
  const requireAny: Require = (id) => (id.startsWith("./") ? load(id.slice(2)) : requireOther(id));

  function compile(filename: string): ModuleFunction {
    const code = readFileSync(filename, "utf8");
    // V8 compares neither the source, whose hash is in its name, nor the patches of Node.js to V8.
    const path = `${filename}.${process.version}-${process.arch}.cache`;
    const cache = readCache(path);
    const source = `(function (exports, require, module, __filename, __dirname) {${code}\n})`;
    const script = new Script(source, { filename, cachedData: cache?.data });
    const isValid = cache !== undefined && script.cachedDataRejected === false;
    compiled.push({ path, script, uses: isValid ? cache.uses : [] });
    return script.runInThisContext() as ModuleFunction;
  }

  function load(name: string): unknown {
    const loaded = modules.get(name);
    if (loaded !== undefined) return loaded.exports;
    const filename = join(folder, name);
    const run = compile(filename);
    const module = { exports: {} };
    modules.set(name, module);
    try {
      run(module.exports, requireAny, module, filename, folder);
    } catch (error) {
      modules.delete(name);
      throw error;
    }
    return module.exports;
  }

  function saveCaches(use: string): void {
    const stale = compiled.filter(({ uses }) => !uses.includes(use) && uses.length < MAX_USES);
    try {
      if (stale.length > 0) accessSync(folder, constants.W_OK);
      for (const { path, script, uses } of stale) {
        writeCache(path, { uses: [...uses, use], data: script.createCachedData() });
      }
    } catch {
      // The folder is read-only or the disk is full, which only makes the next start slower.
    }
  }

  return { load, saveCaches };
}

function readCache(path: string): Cache | undefined {
  try {
    const bytes = readFileSync(path);
    const end = bytes.indexOf("\n");
    return { uses: bytes.toString("utf8", 0, end).split(" "), data: bytes.subarray(end + 1) };
  } catch {
    return undefined;
  }
}

function writeCache(path: string, { uses, data }: Cache): void {
  const part = `${path}.${process.pid}.cache`;
  const bytes = Buffer.concat([Buffer.from(`${uses.join(" ")}\n`), data]);
  try {
    // A cache gets its name only when all of it is on the disk: V8 may run damaged data.
    writeFileSync(part, bytes, { flush: true, flag: "wx", mode: 0o644 });
    // Other users' commands read the cache too, which the daemon's umask would prevent.
    chmodSync(part, 0o644);
    renameSync(part, path);
  } finally {
    rmSync(part, { force: true });
  }
}
