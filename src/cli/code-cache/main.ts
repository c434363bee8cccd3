/** Becomes dist/daemon/main.js: loads the compiled `cli/main.ts` with V8's code cache. */
import { join } from "node:path";
import { createLoader } from "./loader.ts";

/** The name of the compiled file, which the bundler puts in. */
declare const MAIN_CHUNK: string;

const argv = process.argv.slice(2);
/** The first word that is neither an option nor its value. */
const command = argv.find((word, at) => /^[a-z]/.test(word) && !argv[at - 1]?.startsWith("-"));
const loader = createLoader(join(__dirname, "../chunks"), require);
// The service runs most of its code, so its cache would be large, and fill its memory at a start.
if (!argv.includes("daemon")) {
  // Wrong usage ends with 2. Its words may be anything, and are not stored.
  process.on("exit", (code) => {
    const name = code !== 2 && /^[a-z-]+$/.test(command ?? "") ? command : "";
    loader.saveCaches(`${name}:${code === 0 ? "ok" : "failed"}`);
  });
}
loader.load(MAIN_CHUNK);
