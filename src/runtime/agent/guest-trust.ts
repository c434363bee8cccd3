/** Makes a guest's programs trust the certificate authorities of their project and their node. */
import { rootCertificates } from "node:tls";
import { type GuestTrust, TRUST_DIR, TRUST_VARIABLES } from "../../domain/index.ts";
import { AgentConnection } from "./agent-connection.ts";
import { fileError } from "./errors.ts";
import { readSmallFile, workOn, writeBytes } from "./file-work.ts";
import { makeFolder } from "./guest-commands.ts";
import { runTool } from "./guest-volumes.ts";
import { extendJavaStores, writeJavaStore } from "./java-trust.ts";
import { selectOnRootDisk } from "./own-files.ts";

const DEBIAN_ANCHORS = "/usr/local/share/ca-certificates";
const DEBIAN_LINKS = "/etc/ssl/certs";
const RED_HAT_ANCHORS = "/etc/pki/ca-trust/source/anchors";
/** Of Debian and Alpine, Red Hat, and SUSE: each bundle with the folder from which it is made. */
const SYSTEM_STORES = [
  ["/etc/ssl/certs/ca-certificates.crt", DEBIAN_ANCHORS],
  ["/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem", RED_HAT_ANCHORS],
  ["/etc/pki/tls/certs/ca-bundle.crt", RED_HAT_ANCHORS],
  ["/etc/ssl/ca-bundle.pem", "/etc/pki/trust/anchors"],
] as const;
const MAX_BUNDLE_BYTES = 4 * 1_048_576;
/** The public authorities take more. A smaller bundle was made by a conversion, with `ca_file`. */
const MIN_PUBLIC_BUNDLE_BYTES = 50_000;

interface Store {
  readonly bundle: string;
  readonly anchors: string;
  readonly text: string;
}

/** The latest installation for each sandbox's connection, because every command asks for it. */
const installations = new WeakMap<AgentConnection, { key: string; done: Promise<void> }>();

/** @returns the certificates by the names of their files */
const nameCertificates = ({ certificate, nodeCertificates = [] }: GuestTrust) =>
  new Map([
    ...(certificate === undefined ? [] : [["templatecenter", certificate] as const]),
    ...nodeCertificates.map(
      (certificate, index) => [`templatecenter-node-${index + 1}`, certificate] as const,
    ),
  ]);

/** Lists the certificates that the text lacks, however their lines end. */
function listMissing(text: string, certificates: readonly string[]): string[] {
  const compact = text.replaceAll(/\s/g, "");
  return certificates.filter((certificate) => !compact.includes(certificate.replaceAll(/\s/g, "")));
}

const readBundle = async (connection: AgentConnection, path: string): Promise<string> =>
  (await readSmallFile(connection, path, MAX_BUNDLE_BYTES))?.bytes.toString("latin1") ?? "";

const writeTexts = (connection: AgentConnection, path: string, texts: readonly string[]) =>
  writeBytes(
    connection,
    path,
    Buffer.from(`${[...new Set(texts)].filter(Boolean).join("\n")}\n`, "latin1"),
  );

async function readStores(connection: AgentConnection): Promise<Store[]> {
  const all = SYSTEM_STORES.map(async ([bundle, anchors]) => ({
    bundle,
    anchors,
    text: await readBundle(connection, bundle),
  }));
  return (await Promise.all(all)).filter(({ text }) => text !== "");
}

/**
 * These writes fail on a read-only root, where the variables have to do.
 * @returns the stores that have all certificates now
 */
async function extendStores(
  connection: AgentConnection,
  stores: readonly Store[],
  named: ReadonlyMap<string, string>,
): Promise<Store[]> {
  const certificates = [...named.values()];
  const writeAnchors = async (folder: string) => {
    for (const [name, texts] of named)
      await writeTexts(connection, `${folder}/${name}.crt`, [texts]);
  };
  // Debian's packages may come later. They make the bundle from files, and Java's store from links.
  if (stores.length === 0) await workOn(connection, "f", DEBIAN_ANCHORS, { number: 0o755 });
  const lacking = stores.filter(({ text }) => listMissing(text, certificates).length > 0);
  const paths = lacking.flatMap(({ bundle, anchors }) => [bundle, anchors]);
  const own = await selectOnRootDisk(connection, stores.length > 0 ? paths : [DEBIAN_ANCHORS]);
  if (stores.length === 0 && own.length > 0) await writeAnchors(DEBIAN_ANCHORS);
  const complete = stores.filter((store) => !lacking.includes(store));
  for (const store of lacking.filter(({ bundle }) => own.includes(bundle))) {
    const { bundle, anchors, text } = store;
    const error = await writeTexts(connection, bundle, [text, ...listMissing(text, certificates)]);
    if (error !== 0) continue;
    complete.push(store);
    if (!own.includes(anchors)) continue;
    await writeAnchors(anchors);
    for (const name of anchors === DEBIAN_ANCHORS ? named.keys() : []) {
      const link = [`${anchors}/${name}.crt`, `${DEBIAN_LINKS}/${name}.pem`];
      await runTool(connection, "ln", "-sf", ...link).catch(() => undefined);
    }
  }
  return complete;
}

async function install(connection: AgentConnection, trust: GuestTrust, onDisk: boolean) {
  const named = nameCertificates(trust);
  const certificates = [...named.values()];
  const read = (paths: readonly string[]) =>
    Promise.all(paths.map((path) => readBundle(connection, path)));
  const installed = onDisk ? await readBundle(connection, `${TRUST_DIR}/extra.pem`) : "";
  if (listMissing(installed, certificates).length === 0) return;
  const [stores, own, extra, isFirst] = await Promise.all([
    readStores(connection),
    read(trust.bundleFiles),
    read(trust.extraFiles),
    makeFolder(connection, TRUST_DIR),
  ]);
  const isOfNodeOnly = trust.certificate === undefined;
  const isPublic = ({ text }: Store) => !isOfNodeOnly || text.length >= MIN_PUBLIC_BUNDLE_BYTES;
  const bundle = [
    // An image without authorities may install them later, when the variables would hide them.
    ...(stores.some(isPublic) ? [] : rootCertificates),
    ...[...stores.map(({ text }) => text), ...own, ...certificates],
  ];
  const complete = onDisk
    ? await extendStores(connection, stores, named)
    : stores.filter(({ text }) => listMissing(text, certificates).length === 0);
  // With a link, authorities that are added to the system later count too. Nobody has asked for the
  // node's variables, so they must not hide these.
  const linked = isOfNodeOnly && !own.some(Boolean) ? complete.find(isPublic) : undefined;
  const place = async (name: string, texts: readonly string[]) => {
    const path = `${TRUST_DIR}/${name}`;
    // Running programs may be reading the earlier file, which may also be a link.
    const error =
      (await writeTexts(connection, isFirst ? path : `${path}.next`, texts)) ||
      (isFirst ? 0 : (await workOn(connection, "m", `${path}.next`, { rest: [path] })).error);
    if (error !== 0) throw fileError(path, error);
  };
  const complaint =
    linked && (await runTool(connection, "ln", "-sf", linked.bundle, `${TRUST_DIR}/bundle.pem`));
  if (complaint !== "") await place("bundle.pem", bundle);
  await place("apt.conf", [`Acquire::https::CaInfo "${TRUST_DIR}/bundle.pem";`]);
  await place("authority.pem", certificates);
  if (onDisk) await extendJavaStores(connection, trust, certificates);
  else await writeJavaStore(connection, trust, certificates, bundle.join("\n"));
  // Last, because it marks the installation as complete.
  await place("extra.pem", [...extra, ...certificates]);
}

/** @throws AppError file_failed, sandbox_unavailable */
export function installTrust(
  connection: AgentConnection,
  trust: GuestTrust,
  { onDisk } = { onDisk: true },
): Promise<void> {
  const key = [...nameCertificates(trust).values()].join();
  const latest = installations.get(connection);
  if (onDisk && latest?.key === key) return latest.done;
  const run = async () => {
    await install(connection, trust, onDisk);
    if (trust.nodeCertificates !== undefined) connection.defaultVariables = TRUST_VARIABLES;
  };
  const next = { key, done: latest === undefined ? run() : latest.done.then(run, run) };
  installations.set(connection, next);
  next.done.catch(() => (next.key = ""));
  return next.done;
}

/** The node's certificates alone never keep a guest from starting, whose agent may refuse them. */
export const trustAtStart = (
  trust: GuestTrust,
  connect: () => Promise<AgentConnection>,
): Promise<void> =>
  connect()
    .then((connection) => installTrust(connection, trust))
    .catch((error: unknown) => {
      if (trust.certificate !== undefined) throw error;
    });
