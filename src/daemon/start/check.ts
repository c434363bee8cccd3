/**
 * Checks a configuration against this host, as the daemon does before it starts. `image build`
 * waits for this file, so the drivers and gossip are loaded only by the checks that need them.
 */
import { stat } from "node:fs/promises";
import { createHash } from "node:crypto";
import { join } from "node:path";
import { AppError, imagePolicy, isAppError } from "../../domain/index.ts";
import { readCertificates } from "../../system/certificates.ts";
import { readClusterSecret } from "../host/cluster-secret.ts";
import { readPublicKeys } from "../../system/public-keys.ts";
import { readCertificate } from "../host/tls-certificate.ts";
import type { Config, LoadedConfig } from "../host/config.ts";
import { readBytes, readTextFile } from "../../system/text-file.ts";
import { readBucketCredentials, readBucketKey } from "./bucket-secrets.ts";
import { checkTransport, readTokens, sourceOptions } from "./secrets.ts";
import { spellKey } from "../host/config.ts";

async function checkDataDir({ data_dir: path }: Config): Promise<void> {
  const found = await stat(path).catch(() => undefined);
  if (found === undefined || found.isDirectory()) return;
  throw new AppError("config_invalid", `data_dir: ${path} is a file, not a folder`);
}

async function isMember(dataDir: string): Promise<boolean> {
  const { readClusterFile } = await import("../control/cluster/cluster-file.ts");
  return (await readClusterFile(dataDir)) !== undefined;
}

/** A member does not depend on the secret, so it starts without a usable file. */
async function checkClusterSecret({ cluster_secret_file: path, data_dir }: Config): Promise<void> {
  if (path === "") return;
  await readClusterSecret(path).catch(async (error: unknown) => {
    if (!(await isMember(data_dir))) throw error;
  });
}

/** The token is used only until the node is a member for the first time. */
async function checkJoin({ join: token, data_dir }: Config): Promise<void> {
  if (token === "" || (await isMember(data_dir))) return;
  const { decodeJoinToken } = await import("../../gossip/index.ts");
  decodeJoinToken(token, (text) => createHash("sha256").update(text).digest("hex"));
}

async function checkImageKeys(config: Config): Promise<void> {
  for (const { files } of imagePolicy(config)?.keys ?? []) {
    for (const file of files) await readPublicKeys("image_keys", file);
  }
}

/**
 * Reads every file that the daemon needs at its start.
 * @throws AppError config_invalid with every problem in meta.problems
 */
export async function checkConfig(
  config: Config,
  sources: LoadedConfig["sources"] = {},
): Promise<void> {
  const problems: string[] = [];
  const secrets = [readTokens, sourceOptions, readCertificate, checkImageKeys];
  for (const check of [...secrets, checkTransport, checkDataDir, checkJoin, checkClusterSecret]) {
    try {
      await check(config);
    } catch (error) {
      if (!isAppError(error)) throw error;
      const text = error.code === "join_token_invalid" ? `join: ${error.message}` : error.message;
      problems.push(text.replace(/^\w+/, (key) => spellKey(key, sources[key])));
    }
  }
  if (problems.length === 0) return;
  throw new AppError("config_invalid", problems.join("\n"), { meta: { problems } });
}

/**
 * Checks the configured runtime driver without starting it.
 * @throws AppError driver_unavailable, driver_failed
 */
export const checkDriver = async (config: Config): Promise<void> =>
  (await import("../../runtime/drivers.ts")).assertDriver({
    requested: config.driver,
    execDriver: config.exec_driver,
    guestDir: config.guest_dir,
    architectures: config.architectures,
    stateDir: config.data_dir,
    sandboxesDir: join(config.data_dir, "sandboxes"),
  });

/**
 * Lists configured files that cannot be used now. They are read again at each use, so the daemon
 * starts without them.
 */
export async function unusableFiles({ config, sources }: LoadedConfig): Promise<string[]> {
  const checks: [keyof Config, (path: string) => Promise<unknown>][] = [
    ["ca_file", (path) => readCertificates("ca_file", path)],
    ["envd_path", (path) => readBytes(path, "envd_path:", "config_invalid", Infinity)],
    ["registry_auth_file", (path) => readTextFile(path, "registry_auth_file:", "config_invalid")],
    ["cluster_secret_file", readClusterSecret],
    ["bucket_key_file", readBucketKey],
    ["bucket_credentials_file", (path) => readBucketCredentials(path, {})],
  ];
  const notes: string[] = [];
  for (const [key, check] of checks) {
    const path = config[key];
    if (sources[key] === "default" || typeof path !== "string" || path === "") continue;
    await check(path).catch((error: unknown) => {
      if (!isAppError(error)) throw error;
      notes.push(error.message);
    });
  }
  return notes;
}
