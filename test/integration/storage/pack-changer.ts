/**
 * Packs the whole file `image`, and then collects beside it. Kills itself just before its n-th
 * change of the filesystem, so the tests can interrupt both at every step.
 */
import fs from "node:fs";
import { syncBuiltinESMExports } from "node:module";

const [root = "", step = "0"] = process.argv.slice(2);
let left = Infinity;

type AnyCall = (...args: unknown[]) => unknown;

function killBefore(target: object, name: string): void {
  const calls = target as Record<string, AnyCall>;
  const real = calls[name] as AnyCall;
  calls[name] = function (this: unknown, ...args: unknown[]) {
    if (left-- <= 0) process.kill(process.pid, "SIGKILL");
    return real.apply(this, args);
  };
}

const probe = await fs.promises.open(process.argv[1] ?? "", "r");
const handle = Object.getPrototypeOf(probe) as object;
await probe.close();
for (const name of ["rename", "rm"]) killBefore(fs.promises, name);
for (const name of ["write", "truncate", "datasync"]) killBefore(handle, name);
killBefore(fs, "writeSync");
syncBuiltinESMExports();

const { openPackingStore } = await import("../../support/packs.ts");
const store = await openPackingStore(root);
const digest = store.find("image")?.digest ?? "";
left = Number(step);
await store.packed.pack(digest, {});
await store.packed.dropFile(digest);
await store.remove("other");
await store.packed.collect({ isThorough: true });
await store.packed.unpack(digest, {});
