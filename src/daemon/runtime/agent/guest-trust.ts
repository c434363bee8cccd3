/** Makes a guest's programs trust their project's certificate authority. */
import { rootCertificates } from "node:tls";
import { type GuestTrust, TRUST_DIR } from "../../../domain/index.ts";
import { AgentConnection } from "./agent-connection.ts";
import { fileError } from "./errors.ts";
import { readEntry, writeBytes } from "./file-work.ts";
import { REQUEST } from "./frames.ts";
import { makeFolder } from "./guest-commands.ts";

/** Of Debian and Alpine, Red Hat, and SUSE: each bundle with the folder from which it is made. */
const SYSTEM_STORES = [
  ["/etc/ssl/certs/ca-certificates.crt", "/usr/local/share/ca-certificates"],
  ["/etc/pki/tls/certs/ca-bundle.crt", "/etc/pki/ca-trust/source/anchors"],
  ["/etc/ssl/ca-bundle.pem", "/etc/pki/trust/anchors"],
] as const;
const MAX_BUNDLE_BYTES = 4 * 1_048_576;

/** Blank for a file that is missing, unreadable or too large. */
async function readBundle(connection: AgentConnection, path: string): Promise<string> {
  const entry = await readEntry(connection, path).catch(() => undefined);
  if (entry?.type !== "file") return "";
  const parts: Buffer[] = [];
  let size = 0;
  const stream = connection.open(REQUEST.open, 0, 0, 0, 0, 0n, path);
  for await (const { bytes } of stream.output()) {
    if ((size += bytes.length) > MAX_BUNDLE_BYTES) {
      stream.drop();
      return "";
    }
    parts.push(Buffer.from(bytes));
  }
  return Buffer.concat(parts).toString("latin1");
}

/** @throws AppError file_failed, sandbox_unavailable */
export async function installTrust(
  connection: AgentConnection,
  { certificate, bundleFiles, extraFiles }: GuestTrust,
  { onDisk } = { onDisk: true },
): Promise<void> {
  const read = (paths: readonly string[]) =>
    Promise.all(paths.map((path) => readBundle(connection, path)));
  const write = (path: string, texts: readonly string[]) =>
    writeBytes(
      connection,
      path,
      Buffer.from(`${[...new Set(texts)].filter(Boolean).join("\n")}\n`, "latin1"),
    );
  // Running programs may be reading the files, so those of a sandbox are written only once.
  if (onDisk && (await readBundle(connection, `${TRUST_DIR}/extra.pem`)).includes(certificate))
    return;
  const [system, own, extra] = await Promise.all([
    read(SYSTEM_STORES.map(([bundle]) => bundle)),
    read(bundleFiles),
    read(extraFiles),
    makeFolder(connection, TRUST_DIR),
  ]);
  const files = {
    // An image without authorities may install them later, when the variables would hide them.
    "bundle.pem": [...(system.some(Boolean) ? system : rootCertificates), ...own, certificate],
    "apt.conf": [`Acquire::https::CaInfo "${TRUST_DIR}/bundle.pem";`],
    "extra.pem": [...extra, certificate],
  };
  for (const [name, texts] of Object.entries(files)) {
    const error = await write(`${TRUST_DIR}/${name}`, texts);
    if (error !== 0) throw fileError(`${TRUST_DIR}/${name}`, error);
  }
  // These writes fail on a read-only root, where the variables have to do.
  for (const [index, [bundle, anchors]] of SYSTEM_STORES.entries()) {
    const present = system[index];
    if (!onDisk || !present || present.includes(certificate)) continue;
    await write(bundle, [present, certificate]);
    await write(`${anchors}/templatecenter.crt`, [certificate]);
  }
}
