/**
 * Calls the programs that store logins for docker and podman, such as
 * `docker-credential-ecr-login`. They run as the user of this process, with its environment.
 */
import { toLogin, type Login } from "./login.ts";
import { SOURCE_LIMITS } from "../../formats/oci/limits.ts";

export interface HelperOptions {
  readonly env?: Readonly<Record<string, string>> | undefined;
  /** File that names the helper, for messages. */
  readonly file: string;
  readonly signal: AbortSignal;
  readonly timeoutMs?: number | undefined;
}

/** Reason why a helper returned no result. Its message has no secret. */
export class HelperFailure extends Error {
  override readonly name = "HelperFailure";
}

const NAME = /^[\w.-]+$/;

/**
 * @param name as docker's configuration has it: without `docker-credential-`
 * @returns undefined if the helper has no login for the server
 * @throws HelperFailure
 */
export async function callHelper(
  name: string,
  server: string,
  { file, signal, env = {}, timeoutMs = SOURCE_LIMITS.helperTimeoutMs }: HelperOptions,
): Promise<Login | undefined> {
  const program = `docker-credential-${name}`;
  const failure = (what: string) => new HelperFailure(`${program}, which ${file} names, ${what}`);
  if (!NAME.test(name)) throw failure("is not a name of a program");
  // A static import would delay every `image build`.
  const { execa } = await import("execa");
  signal.throwIfAborted();
  const limit = AbortSignal.timeout(timeoutMs);
  const ending = AbortSignal.any([signal, limit]);
  // A process group of its own, because a process that the helper has started may outlive it.
  const child = execa(program, ["get"], {
    input: server,
    env,
    reject: false,
    maxBuffer: SOURCE_LIMITS.tokenBytes,
    detached: true,
  });
  const aborted = new Promise<undefined>((resolve) => {
    const end = () => {
      endGroup(child.pid);
      resolve(undefined);
    };
    ending.addEventListener("abort", end, { once: true });
  });
  const ended = await Promise.race([child, aborted]);
  signal.throwIfAborted();
  if (ended === undefined || limit.aborted) {
    throw failure(`did not respond within ${timeoutMs / 1_000} s`);
  }
  if (ended.code === "ENOENT") throw failure("is not in PATH");
  if (ended.exitCode === undefined) throw failure(`could not run (${ended.code ?? ended.signal})`);
  if (ended.exitCode !== 0) {
    const output = `${ended.stdout}\n${ended.stderr}`.trim();
    if (/credentials not found/i.test(output)) return undefined;
    throw failure(`failed with exit code ${ended.exitCode}${quoted(output)}`);
  }
  const response = parseResponse(ended.stdout);
  if (response === undefined) throw failure("returned a response that is not valid");
  return toLogin({ ...response, origin: `from ${program}, which ${file} names` });
}

function endGroup(pid: number | undefined): void {
  try {
    if (pid !== undefined) process.kill(-pid, "SIGKILL");
  } catch {
    // The process group has already exited.
  }
}

/** The first line of a helper's message, unless it may be a response with a password. */
function quoted(output: string): string {
  const line = (output.split("\n")[0] ?? "").replaceAll(/\/\/\S*@/g, "//***@");
  return line === "" || /secret|password/i.test(line) ? "" : `: ${line.slice(0, 200)}`;
}

function parseResponse(text: string): { username: string; password: string } | undefined {
  try {
    const { Username, Secret } = JSON.parse(text) as Record<string, unknown>;
    if (typeof Username !== "string" || typeof Secret !== "string") return undefined;
    return { username: Username, password: Secret };
  } catch {
    return undefined;
  }
}
