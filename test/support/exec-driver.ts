/** Executables of exec drivers for tests: the reference driver, and faulty ones. */
import { chmod, writeFile } from "node:fs/promises";
import { join } from "node:path";
import { fileURLToPath } from "node:url";

const script = (name: string) => fileURLToPath(new URL(name, import.meta.url));

async function write(path: string, script: string, args: readonly string[]): Promise<string> {
  const argv = [process.execPath, script, ...args].map((word) => `'${word}'`).join(" ");
  await writeFile(path, `#!/bin/sh\nexec ${argv} "$@"\n`);
  await chmod(path, 0o755);
  return path;
}

/**
 * @param without capabilities that the driver does not declare
 * @returns the path of the executable
 */
export const referenceDriver = (dir: string, without: readonly string[] = []): Promise<string> =>
  write(join(dir, `reference-${without.join("-")}`), script("exec-reference.mjs"), [
    `--without=${without.join(",")}`,
  ]);

/**
 * Creates a reference driver whose calls of one verb wait while a file exists at `gate`.
 * @returns the path of the executable
 */
export async function gatedDriver(dir: string, gate: string, verb = "snapshot"): Promise<string> {
  const path = join(dir, "gated");
  const script = [
    "#!/bin/sh",
    `while [ "$1" = ${verb} ] && [ -e '${gate}' ]; do sleep 0.05; done`,
    `exec '${await referenceDriver(dir)}' "$@"`,
  ];
  await writeFile(path, `${script.join("\n")}\n`);
  await chmod(path, 0o755);
  return path;
}

/**
 * Creates a reference driver that breaks one rule of the contract.
 * @returns the path of the executable
 */
export const faultyDriver = (dir: string, fault: string): Promise<string> =>
  write(join(dir, fault.replaceAll(" ", "-")), script("exec-faulty.mjs"), [fault]);
