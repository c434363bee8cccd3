/** Runs Python with docker's SDK, and with httpx, which is the client of E2B's Python SDK. */
import { execa } from "execa";
import { pythonClientsDir } from "../../scripts/lib/tools.mjs";
import { scaled } from "./time-scale.ts";

/** Returns what the script prints. The test must have the need `python-clients`. */
export async function runPython(
  script: string,
  args: readonly string[],
  env: Readonly<Record<string, string>> = {},
): Promise<string> {
  // -S keeps the host's own modules out.
  const { stdout } = await execa("/usr/bin/python3", ["-S", "-c", script, ...args], {
    env: { ...env, PYTHONPATH: pythonClientsDir },
    timeout: scaled(240_000),
    stripFinalNewline: false,
  });
  return stdout;
}
