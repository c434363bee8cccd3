/**
 * Runs Python with httpx, the client of E2B's Python SDK. The packages come from Debian 13, because
 * the httpcore of Debian 12 is older than any that the SDK accepts, and treats HTTP/2 differently.
 */
import { execFile } from "node:child_process";
import { randomUUID } from "node:crypto";
import { existsSync } from "node:fs";
import { mkdir, readdir, rename, rm, writeFile } from "node:fs/promises";
import { homedir } from "node:os";
import { join } from "node:path";
import { promisify } from "node:util";

const run = promisify(execFile);

const SOURCE = "deb http://deb.debian.org/debian trixie main\n";
const MODULES = ["httpx", "httpcore", "h2", "h11", "hpack", "hyperframe", "idna", "certifi"];
const cache = join(process.env["XDG_CACHE_HOME"] ?? join(homedir(), ".cache"), "templatecenter");

/** Unpacks the packages without installing them. Returns the folder of their modules. */
async function unpackHttpx(): Promise<string> {
  const modules = join(cache, "httpx-trixie");
  if (existsSync(modules)) return modules;
  const cwd = `${modules}.${randomUUID()}`;
  await mkdir(join(cwd, "lists/partial"), { recursive: true });
  try {
    await writeFile(join(cwd, "sources.list"), SOURCE);
    const own = [
      ...[`Etc::SourceList=${cwd}/sources.list`, "Etc::SourceParts=-"],
      ...[`State::Lists=${cwd}/lists`, "State::Status=/dev/null", `Cache=${cwd}`],
    ].flatMap((option) => ["-o", `Dir::${option}`]);
    await run("apt-get", [...own, "-o", "Acquire::Languages=none", "update"], { cwd });
    await run("apt-get", [...own, "download", ...MODULES.map((name) => `python3-${name}`)], {
      cwd,
    });
    for (const name of await readdir(cwd)) {
      if (name.endsWith(".deb")) await run("dpkg-deb", ["--extract", name, "."], { cwd });
    }
    await rename(join(cwd, "usr/lib/python3/dist-packages"), modules);
    return modules;
  } finally {
    await rm(cwd, { recursive: true, force: true });
  }
}

/** Returns what the script prints. */
export async function runWithHttpx(script: string, args: readonly string[]): Promise<string> {
  const env = { ...process.env, PYTHONPATH: await unpackHttpx() };
  return (await run("/usr/bin/python3", ["-c", script, ...args], { env, timeout: 120_000 })).stdout;
}
