/**
 * Finds the login for an image in the files of `docker login` and `podman login`, and with the
 * credential helpers that these files name. Files are read at each pull.
 */
import { readFile, stat } from "node:fs/promises";
import { AppError, decodeText, isAppError } from "../../domain/index.ts";
import type { Log } from "../../domain/index.ts";
import { callHelper, HelperFailure } from "./credential-helper.ts";
import { SOURCE_LIMITS } from "../../formats/oci/limits.ts";
import { toLogin, type Login, type LoginSearch } from "./login.ts";
import type { RegistryReference } from "../../formats/oci/reference.ts";

type Table = Readonly<Record<string, unknown>>;

export interface LoginPaths {
  /** Searched in this order. Files that do not exist are skipped. */
  readonly files: readonly string[];
  /** File that the operator has named: its absence is reported. */
  readonly required?: string | undefined;
  readonly helperTimeoutMs?: number | undefined;
  /** Added to the environment of helpers, some of which call a cloud's API. */
  readonly helperVariables?: Readonly<Record<string, string>>;
}

interface SearchInput {
  readonly reference: RegistryReference;
  readonly paths: LoginPaths;
  readonly log: Log;
  readonly signal: AbortSignal;
}

const HUB_NAMES = ["docker.io", "index.docker.io", "registry-1.docker.io"];
/** Names under which helpers know Docker Hub: that of docker, and that of podman. */
const HUB_SERVERS = ["https://index.docker.io/v1/", "docker.io"];

const isTable = (value: unknown): value is Table =>
  typeof value === "object" && value !== null && !Array.isArray(value);
const toTable = (value: unknown): Table => (isTable(value) ? value : {});
const toText = (value: unknown): string => (typeof value === "string" ? value : "");

/** Uses the first file with a login for the image. What can't be used is logged and skipped. */
export async function findLogin(input: SearchInput): Promise<LoginSearch> {
  const { paths, log } = input;
  const problems: string[] = [];
  const report = (problem: string) => {
    problems.push(problem);
    log.warn("a saved registry login cannot be used", { problem });
  };
  for (const file of paths.files) {
    const saved = await readSaved(file, file === paths.required, report);
    if (saved === undefined) continue;
    const login =
      (await fromHelper(saved, file, input, report)) ??
      fromEntries(saved, file, input.reference, report);
    if (login !== undefined) return { login, problems };
  }
  return { problems };
}

async function readSaved(
  file: string,
  isRequired: boolean,
  report: (problem: string) => void,
): Promise<Table | undefined> {
  try {
    return await readTable(file);
  } catch (error) {
    const code = error instanceof Error && "code" in error ? String(error.code) : undefined;
    if (isAppError(error)) report(error.message);
    else if (code === undefined) report(`${file} is not a JSON file with logins`);
    else if (code !== "ENOENT") report(`${file} cannot be read (${code})`);
    else if (isRequired) report(`${file} does not exist`);
    return undefined;
  }
}

/** @throws an error without a code for invalid JSON, whose message may quote passwords */
async function readTable(file: string): Promise<Table> {
  const found = await stat(file);
  const refuse = (what: string) => new AppError("invalid_request", `${file} ${what}`);
  if (found.isDirectory()) throw refuse("is a folder");
  if (found.size > SOURCE_LIMITS.authFileBytes) throw refuse("is too large for a file with logins");
  // Some users set REGISTRY_AUTH_FILE to /dev/null. Other devices might not end.
  const text = found.isCharacterDevice() ? "" : decodeText(await readFile(file), file).trim();
  const value = text === "" ? {} : (JSON.parse(text) as unknown);
  if (!isTable(value)) throw new SyntaxError("not a table");
  return value;
}

/** Hosts under which logins for the reference are saved. */
const loginHosts = ({ host }: RegistryReference): readonly string[] =>
  host === "docker.io" ? HUB_NAMES : [host.replace(/:443$/, "")];

/**
 * Returns how closely a key describes the image, or -1 if it does not. Podman's keys are hosts or
 * the beginnings of repositories; docker's are hosts or URLs, whose path has no meaning.
 */
function closeness(key: string, reference: RegistryReference): number {
  const [, scheme, rest = ""] = /^(https?:\/\/)?(.*)$/i.exec(key.trim()) ?? [];
  const [host = "", ...folders] = rest.replace(/(?<!\/)\/+$/, "").split("/");
  if (!loginHosts(reference).includes(host.toLowerCase().replace(/:443$/, ""))) return -1;
  const path = folders.join("/");
  if (path !== "" && `${reference.repository}/`.startsWith(`${path}/`)) return path.length;
  return path === "" || scheme !== undefined || /^v[12]$/.test(path) ? 0 : -1;
}

/** Entries for the image, the closest first. */
const matches = (table: Table, reference: RegistryReference): (readonly [string, unknown])[] =>
  Object.entries(table)
    .map((entry) => ({ entry, close: closeness(entry[0], reference) }))
    .filter(({ close }) => close >= 0)
    .sort((left, right) => right.close - left.close)
    .map(({ entry }) => entry);

/** A helper for the registry takes precedence over the one for all registries. */
async function fromHelper(
  saved: Table,
  file: string,
  { reference, signal, paths }: SearchInput,
  report: (problem: string) => void,
): Promise<Login | undefined> {
  const [own] = matches(toTable(saved["credHelpers"]), reference);
  const name = toText(own?.[1]) || toText(saved["credsStore"]);
  if (name === "") return undefined;
  const servers = reference.host === "docker.io" ? HUB_SERVERS : [reference.host];
  try {
    for (const server of servers) {
      const options = {
        file,
        signal,
        timeoutMs: paths.helperTimeoutMs,
        env: paths.helperVariables,
      };
      const login = await callHelper(name, server, options);
      if (login !== undefined) return login;
    }
  } catch (error) {
    if (!(error instanceof HelperFailure)) throw error;
    report(error.message);
  }
  return undefined;
}

function fromEntries(
  saved: Table,
  file: string,
  reference: RegistryReference,
  report: (problem: string) => void,
): Login | undefined {
  // The older `.dockercfg` has the entries without a table around them.
  const isOld = !["auths", "credHelpers", "credsStore"].some((key) => key in saved);
  for (const [key, value] of matches(isOld ? saved : toTable(saved["auths"]), reference)) {
    const entry = toTable(value);
    const auth = toText(entry["auth"]);
    const pair = auth === "" ? undefined : decodePair(auth);
    if (auth !== "" && pair === undefined) report(`${file}: auth of ${key} is not user:password`);
    const login = toLogin({
      username: pair?.username ?? toText(entry["username"]),
      password: pair?.password ?? toText(entry["password"]),
      identityToken: toText(entry["identitytoken"]) || undefined,
      registryToken: toText(entry["registrytoken"]) || undefined,
      origin: `from ${file}`,
    });
    if (login !== undefined) return login;
  }
  return undefined;
}

/** Drops the line break that `echo user:password | base64` encodes too. */
function decodePair(auth: string): { username: string; password: string } | undefined {
  const text = Buffer.from(auth, "base64")
    .toString("utf8")
    .replace(/(?<![\0\r\n])[\0\r\n]+$/, "");
  const colon = text.indexOf(":");
  if (colon <= 0) return undefined;
  return { username: text.slice(0, colon), password: text.slice(colon + 1) };
}
