/** Gives authorities to a guest's Java, which reads neither the system's bundle nor a variable. */
import { constants } from "node:os";
import { type GuestTrust, JAVA_TRUST_STORE, createLinkResolver } from "../../domain/index.ts";
import type { AgentConnection } from "./agent-connection.ts";
import { readEntries } from "./entries.ts";
import { fileError } from "./errors.ts";
import { readEntry, readSmallFile, tryOpen, workOn, writeBytes } from "./file-work.ts";
import { selectOnRootDisk } from "./own-files.ts";

/** Of Debian and Alpine, Red Hat, and SUSE. */
const SYSTEM_STORES = [
  "/etc/ssl/certs/java/cacerts",
  "/etc/pki/java/cacerts",
  "/var/lib/ca-certificates/java-cacerts",
];
/** Packages and Temurin's images install each version in a folder below one of these. */
const HOME_PARENTS = ["/usr/lib/jvm", "/usr/java", "/opt/java"];
const DEFAULT_PROGRAM_FOLDERS = ["/usr/local/bin", "/usr/bin"];
/** Java prefers `jssecacerts`. A JDK of version 8 has its stores in `jre`. */
const STORES_IN_HOME = ["lib", "jre/lib"].flatMap((lib) =>
  ["jssecacerts", "cacerts"].map((name) => `${lib}/security/${name}`),
);
/** The guest decides what is found, and must not hold its start up. */
const MAX_PATHS = 32;
const MAX_STORE_BYTES = 4 * 1_048_576;

/** Lists the stores without links, first that of the default Java. Without Java, it only opens. */
async function findStores(
  connection: AgentConnection,
  { javaHomes = [], programFolders = [] }: GuestTrust,
): Promise<string[]> {
  const select = async (paths: readonly string[], result = 0) => {
    const unique = [...new Set(paths)].filter((path) => path.startsWith("/"));
    const errors = await Promise.all(unique.map((path) => tryOpen(connection, path)));
    return unique.filter((_, index) => errors[index] === result).slice(0, MAX_PATHS);
  };
  const resolve = createLinkResolver((path) => readEntry(connection, path));
  const resolveAll = async (paths: readonly string[]) => {
    const resolved = new Set<string>();
    for (const path of paths) resolved.add(await resolve(path));
    return [...resolved];
  };
  const listHomes = async (parent: string) =>
    readEntries((await workOn(connection, "l", parent, { number: 1 })).bytes, parent)
      .filter(({ type }) => type === "folder")
      .map(({ path }) => path);
  const folders = [...programFolders.slice(0, MAX_PATHS), ...DEFAULT_PROGRAM_FOLDERS];
  const [programs, parents, ofSystem] = await Promise.all([
    select(folders.map((folder) => `${folder}/java`)),
    select(HOME_PARENTS, constants.errno.EISDIR),
    select(SYSTEM_STORES),
  ]);
  const homes = [
    ...(await resolveAll(programs)).map((program) => program.replace(/(\/[^/]*){1,2}$/, "")),
    ...javaHomes,
    ...(await Promise.all(parents.map(listHomes))).flat(),
  ].slice(0, MAX_PATHS);
  const ofHomes = await select(
    homes.flatMap((home) => STORES_IN_HOME.map((store) => `${home}/${store}`)),
  );
  return resolveAll([...ofHomes, ...ofSystem]);
}

/** Most guests have no Java, and their workers need no reader of ASN.1. */
const loadKeyStores = () => import("../../formats/java-keystore.ts");

async function extendStore(
  store: Buffer,
  certificates: readonly string[],
): Promise<Buffer | undefined> {
  const { extendKeyStore } = await loadKeyStores();
  return certificates.reduce<Buffer | undefined>(
    (bytes, certificate) => bytes && extendKeyStore(bytes, certificate),
    store,
  );
}

/** A store that cannot be changed stays as it is, which affects only that Java's requests. */
export async function extendJavaStores(
  connection: AgentConnection,
  trust: GuestTrust,
  certificates: readonly string[],
): Promise<void> {
  for (const path of await findStores(connection, trust)) {
    const file = await readSmallFile(connection, path, MAX_STORE_BYTES);
    const extended = file && (await extendStore(file.bytes, certificates));
    if (file === undefined || extended === undefined || extended === file.bytes) continue;
    if ((await selectOnRootDisk(connection, [path])).length === 0) continue;
    // Neither a running Java nor a full disk may find half a store.
    const next = `${path}.templatecenter`;
    const { mode, uid, gid } = file.entry;
    const error =
      (await writeBytes(connection, next, extended, { mode, uid, gid })) ||
      (await workOn(connection, "m", next, { rest: [path] })).error;
    if (error !== 0) await workOn(connection, "r", next);
  }
}

/**
 * Writes the store that `withJavaTrustStore` names: the default Java's with the certificates.
 * @param bundle the authorities for a Java that has yet to be installed
 * @throws AppError file_failed
 */
export async function writeJavaStore(
  connection: AgentConnection,
  trust: GuestTrust,
  certificates: readonly string[],
  bundle: string,
): Promise<void> {
  const [path] = await findStores(connection, trust);
  const file = path === undefined ? path : await readSmallFile(connection, path, MAX_STORE_BYTES);
  const extended = file && (await extendStore(file.bytes, certificates));
  const store = extended ?? (await loadKeyStores()).createKeyStore(bundle);
  const error = await writeBytes(connection, JAVA_TRUST_STORE, store);
  if (error !== 0) throw fileError(JAVA_TRUST_STORE, error);
}
