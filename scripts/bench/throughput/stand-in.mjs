// Puts stand-in.c in QEMU's place for one daemon, in a mount namespace of its own. Needs root.
import { execFileSync } from "node:child_process";
import { existsSync, mkdirSync, mkdtempSync, readdirSync, symlinkSync } from "node:fs";
import { machine } from "node:os";
import { join } from "node:path";

/** The first folder in which the launcher searches for QEMU. */
const FOLDER = "/usr/local/bin";
/** Where that folder's own programs are in the namespace. */
const ORIGINAL = ".original";
const QEMU = `qemu-system-${machine()}`;

/** @returns the beginning of a command line, whose rest then runs under the same process id */
export function prepareStandIn(dir) {
  const bin = mkdtempSync(join(dir, "bin-"));
  mkdirSync(join(bin, ORIGINAL));
  for (const name of readdirSync(FOLDER))
    if (name !== QEMU) symlinkSync(join(ORIGINAL, name), join(bin, name));
  const real = join(existsSync(join(FOLDER, QEMU)) ? join(FOLDER, ORIGINAL) : "/usr/bin", QEMU);
  // Static, so that the libraries which are preloaded into QEMU leave it alone.
  const options = ["-static", "-O2", "-Wno-unused-result", `-DREAL_QEMU="${real}"`];
  execFileSync("gcc", [...options, "-o", join(bin, QEMU), join(import.meta.dirname, "stand-in.c")]);
  const script = `mount --bind ${FOLDER} "$0/${ORIGINAL}" && mount --rbind "$0" ${FOLDER} && exec "$@"`;
  return ["unshare", "--mount", "sh", "-c", script, bin];
}
