// Finds a busybox that runs in an image without libraries.
import { existsSync, readFileSync } from "node:fs";
import { join } from "node:path";

const PATHS = ["bin/busybox", "usr/bin/busybox", "usr/sbin/busybox", "bin/busybox.static"];
const PT_INTERP = 3;

/** Reports whether a 64-bit ELF program names no dynamic loader. */
function isStatic(program) {
  if (program.toString("latin1", 0, 5) !== "\x7fELF\x02") return false;
  const first = Number(program.readBigUInt64LE(32));
  const readType = (_, index) => program.readUInt32LE(first + index * program.readUInt16LE(54));
  return !Array.from({ length: program.readUInt16LE(56) }, readType).includes(PT_INTERP);
}

/** Debian's ordinary package `busybox` has the path of the static program, but needs libraries. */
export const findStaticBusybox = (root = "/") =>
  PATHS.map((path) => join(root, path)).find(
    (path) => existsSync(path) && isStatic(readFileSync(path)),
  );
